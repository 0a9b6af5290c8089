name: upgrade
title: The application is upgraded, and then rolled back
why: |
  The manifests of `--from` are installed, and those of `-f` replace them under load. The scenario passes if the API
  takes each change, each step ends, no request is lost, and each claim stays in use.
length: 2s
faults:
  - {at: 1s, fault: upgrade, target: all}
  - {at: 2s, fault: rollback, target: all}   # it waits for the end of the upgrade
