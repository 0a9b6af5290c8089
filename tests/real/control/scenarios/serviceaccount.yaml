the-default-account-comes-back:
- set old: $(ServiceAccount/default uid)
- delete ServiceAccount/default
- expect ServiceAccount/default: {uid: "!$old"}

changes-and-other-accounts-are-left-alone:
- patch ServiceAccount/default: {automountServiceAccountToken: false}
- create ServiceAccount/other
- delete ServiceAccount/other
- keep ServiceAccount: [{name: default, automountServiceAccountToken: "false", secrets: null}]
