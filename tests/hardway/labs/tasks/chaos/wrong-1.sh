# Wrong: freezes only one follower, so etcd keeps its quorum; the run has 0 violations, but no-quorum-no-write is not judged.
# refused: no-quorum-no-write was not judged
cat > "$folder/mine.yaml" <<'EOF'
name: mine
title: A member freezes
why: etcd must stop writing, and the application must not notice.
length: 20s
faults:
- {at: 3s, fault: pause, target: follower/etcd, for: 15s}
expect: [no-quorum-no-write, service-continues]
EOF
experiment mine
