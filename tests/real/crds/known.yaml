# Where we differ from the packaged real server (1.34): the step, the reason, and the parts of our response that differ.
# A case that no longer differs must be removed.
examples:
  int32 has a range:
    step: 1
    why: 1.36 enforces the formats of numbers
    ours:
      code: 422
      causes: ['FieldValueInvalid <nil>: Invalid value: "": Checked value must be of type integer with format int32 in spec']
  resources in a status are not checked:
    step: 2
    why: 1.36 lets a status write take no field of the spec from another version's manager
    ours:
      'fields of create example.com/v1alpha1 ':
        f:spec: {}
seeds:
  53:
    step: 5
    why: 1.36 enforces the formats of numbers
    ours:
      causes: ['FieldValueInvalid <nil>: Invalid value: "": Checked value must be of type integer (default format) in spec.namespace.k2[1]', 'FieldValueInvalid
          <nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing errors to complete validation',
        'FieldValueTypeInvalid spec.namespace.k2[0]: Invalid value: "null": spec.namespace.k2[0] in body must be of type integer: "null"', 'FieldValueTypeInvalid
          spec.namespace.k2[1]: Invalid value: "number": spec.namespace.k2[1] in body must be of type integer: "number"']
# Only a real server of our own version can judge these seeds.
newer seeds:
  3: 1.37 finds the whole numbers of a set
  4: 1.37 keeps the schema of an optional oldSelf
  45: 1.37 keeps the owners that an update cannot compute
  54: 1.37 keeps the owners that an update cannot compute
  78: 1.37 keeps the schema of an optional oldSelf
