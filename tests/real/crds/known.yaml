# Where 1.36 and the real server (1.34) differ: the step, the reason, and the parts of our response that differ.
# A case that no longer differs must be removed.
examples:
  int32 has a range:
    step: 1
    why: 1.36 enforces the formats of numbers
    ours:
      code: 422
      causes: ['FieldValueInvalid <nil>: Invalid value: "": Checked value must be of type integer with format int32 in spec']
  apply keeps an emptied map:
    step: 2
    why: 1.36 keeps a map or list that an apply has emptied
    ours:
      code: 200
      'fields of apply example.com/v1 ':
        f:spec: {}
      kind: Thing
      apiVersion: example.com/v1
      spec: {}
      generation: 2
  apply keeps an emptied map of another owner:
    step: 3
    why: 1.36 keeps a map or list that an apply has emptied
    ours:
      code: 200
      'fields of apply example.com/v1 ':
        f:spec:
          f:b: {}
      'fields of create example.com/v1 ':
        f:spec:
          .: {}
          f:a: {}
      kind: Thing
      apiVersion: example.com/v1
      spec:
        a: {}
        b: 1
      generation: 3
  resources in a status are not checked:
    step: 2
    why: 1.36 lets a status write take no field of the spec from another version's manager
    ours:
      'fields of create example.com/v1alpha1 ':
        f:spec: {}
seeds:
  4:
    step: 12
    why: 1.36 keeps a map or list that an apply has emptied
    ours:
      code: 422
      causes: ['FieldValueInvalid <nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing
          errors to complete validation', 'FieldValueInvalid spec.c: Invalid value: 0: spec.c in body should have at least 1 properties', 'FieldValueRequired
          spec.c.apiVersion: Required value', 'FieldValueRequired spec.c.kind: Required value']
  27:
    step: 12
    why: 1.36 keeps a map or list that an apply has emptied
    ours:
      code: 422
      causes: ['FieldValueInvalid status: Invalid value: no']
  53:
    step: 5
    why: 1.36 enforces the formats of numbers
    ours:
      causes: ['FieldValueInvalid <nil>: Invalid value: "": Checked value must be of type integer (default format) in spec.namespace.k2[1]', 'FieldValueInvalid
          <nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing errors to complete validation',
        'FieldValueTypeInvalid spec.namespace.k2[0]: Invalid value: "null": spec.namespace.k2[0] in body must be of type integer: "null"', 'FieldValueTypeInvalid
          spec.namespace.k2[1]: Invalid value: "number": spec.namespace.k2[1] in body must be of type integer: "number"']
