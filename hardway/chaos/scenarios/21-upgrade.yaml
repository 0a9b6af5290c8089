name: upgrade
title: The application is upgraded, and then rolled back
why: |
  The `--from` manifests are installed, and the `-f` manifests replace them under load. The scenario passes if
  the API accepts every change, every step finishes, no request is lost, and every claim stays in use.
length: 2s
faults:
  - {at: 1s, fault: upgrade, target: all}
  - {at: 2s, fault: rollback, target: all}   # waits for the upgrade to finish
