# Solutions that a learner could write, by exercise. They were written from the pages, not from the graders.
# A solution changes functions of the original. Text is a new body. A list has pairs of old and new text,
# in the form that `ast.unparse` prints. Model-labelled.
vote:
  wrong:
    both the term and the index must be as high:
      Log.is_up_to_date: return last_term >= self.last_term and last_index >= self.last
    lost only when a majority refuses:
      vote_result: ["len(voters) - refused < size(voters)", "refused >= size(voters)"]
    the length of the list is the end of the log:
      _become_candidate: ["raft.log.last,", "len(raft.log._entries),"]
    the candidate is compared with the commit index:
      Log.is_up_to_date: return (last_term, last_index) >= (self.last_term, self.committed)
    a loser takes its vote back:
      _count_vote: ["raft.become_follower(raft.term, NOBODY)", "raft.become_follower(raft.term, NOBODY); raft.vote = NOBODY"]
  right:
    sets and tuples:
      Log.is_up_to_date: return not (last_term, last_index) < (self.term(self.last), self.last)
      vote_result: |
        granted = {voter for voter, vote in votes.items() if vote} & set(voters)
        possible = granted | (set(voters) - set(votes))
        if 2 * len(granted) > len(voters):
            return VoteResult.WON
        return VoteResult.PENDING if 2 * len(possible) > len(voters) else VoteResult.LOST
    its own vote first, and a repeated reply is dropped early:
      _become_candidate: |
        raft.enter_role(Role.CANDIDATE, raft.term + 1)
        raft.vote = raft.id
        raft.send(m.VoteReply(raft.id, raft.id, raft.term, rejected=False))
        for voter in sorted(set(raft.conf.voters) - {raft.id}, reverse=True):
            raft.send(m.VoteRequest(raft.id, voter, raft.term, raft.log.last, raft.log.last_term, transfer))
      _count_vote:
        - "raft.votes.setdefault(voter, granted)"
        - "if voter in raft.votes or voter not in raft.conf.voters: return\n    raft.votes[voter] = granted"
commit:
  wrong:
    the leader looks for entry N at place N:
      maybe_commit: ["log.term(majority_index)", "log._entries[majority_index - 1].term"]
    the term of a compacted entry is compared:
      maybe_commit: ["if majority_index <= log.committed:", "if log.term(majority_index) < raft.term or majority_index <= log.committed:"]
    the leader counts what is not on its disk:
      maybe_commit: ["raft.progress[voter].match", "log.last if voter == raft.id else raft.progress[voter].match"]
    only a newer term replaces an entry:
      Log.maybe_append: ["self.term(entry.index) != entry.term", "(self.term(entry.index) or 0) < entry.term"]
    the follower commits up to the end of its log:
      handle_append: ["min(request.commit, last_matching)", "min(request.commit, log.last)"]
  right:
    the search of the paper:
      reached: |
        values = [value_of(voter) for voter in voters]
        return max((one for one in values if 2 * sum(other >= one for other in values) > len(values)), default=nothing)
      maybe_commit: |
        log, voters = raft.log, raft.conf.voters
        for index in range(log.last, log.committed, -1):
            if log.applied < raft.pending_conf_index < index or log.term(index) != raft.term:
                continue
            if 2 * sum(raft.progress[voter].match >= index for voter in voters) > len(voters):
                log.commit_to(index)
                raft.append_wanted = True
                reads.resume_after_first_commit(raft)
                return True
        return False
    one entry at a time, and always a reply:
      Log.maybe_append: ["entries[position:]", "[entry]", "break", "pass"]
      handle_append: ["not request.quiet", "True", "raft.apply_later = ", ""]
revisions:
  wrong:
    the version is the place in the list:
      KeyIndex.get: ["generation.version - later_changes", "visible_changes"]
    a put counts the list:
      KeyIndex.put: ["generation.version += 1", "generation.version = len(generation.revisions)"]
    a read compares main revisions:
      KeyIndex.get: ["for generation in", "at = last_of(main_of(at))\n    for generation in"]
    a tombstone needs a living key:
      KeyIndex.tombstone: |
        generation = self.generations[-1]
        generation.revisions.append(at)
        generation.version += 1
        generation.ended = True
    a list is changed while it is read:
      KeyIndex.compact: ["while self.generations:", "for oldest in self.generations:", "oldest = self.generations[0]", "pass", "del self.generations[0]", "self.generations.remove(oldest)"]
  right:
    a read replays all changes:
      KeyIndex.get: |
        found = None
        for each in self.generations:
            for version, revision in enumerate(each.revisions, each.version - len(each.revisions) + 1):
                if revision <= at:
                    is_tombstone = each.ended and version == each.version
                    found = None if is_tombstone else Found(self.key, revision, each.created, version)
        return found
    a compaction builds new generations:
      KeyIndex.compact: |
        dropped, kept = [], []
        for each in self.generations:
            gone = [(one, False) for one, later in zip(each.revisions, each.revisions[1:]) if main_of(later) <= main]
            if each.ended and main_of(each.revisions[-1]) < main:
                gone.append((each.revisions[-1], True))
            dropped += gone
            if rest := each.revisions[len(gone):]:
                kept.append(Generation(each.created, each.version, rest, each.ended))
        self.generations = kept
        return dropped
rbac:
  wrong:
    paths are shell patterns:
      path_matches: |
        import fnmatch
        return any(fnmatch.fnmatchcase(path, each) for each in rule.paths)
    the core group needs no permission:
      rule_allows: ["includes(rule.groups, request.group)", "(not request.group or includes(rule.groups, request.group))"]
    a missing role ends the search:
      find_match: ["for rule in", "if index.rules_of_grant(grant) is None: return None\n        for rule in"]
    a request without a name passes:
      name_matches: return not rule.names or not name or name in rule.names
    the grants of a namespace hide those of the cluster:
      grants_for: |
        for subject in [Subject("User", user.name), *(Subject("Group", group) for group in user.groups)]:
            yield from list(index.grants_to(subject, namespace)) or index.grants_to(subject, CLUSTER)
  right:
    the last match, from sets of subjects and scopes:
      grants_for: |
        subjects = {Subject("User", user.name)} | {Subject("Group", group) for group in user.groups}
        yield from [grant for each in subjects for scope in {namespace, CLUSTER} for grant in index.grants_to(each, scope)]
      find_match: |
        grants = grants_for(index, request.user, scope_of(request))
        matches = [Match(grant, rule) for grant in grants for rule in index.rules_of_grant(grant) or [] if rule_allows(rule, request)]
        return matches[-1] if matches else None
    spellings and regular expressions:
      resource_matches: |
        spellings = {f"{resource}/{subresource}", f"*/{subresource}"} if subresource else {resource}
        return not {"*", *spellings}.isdisjoint(rule.resources)
      path_matches: |
        import re
        return any(re.match(re.escape(each[:-1]) if each[-1:] == "*" else re.escape(each) + r"\Z", path) for each in rule.paths)
queue:
  wrong:
    only the first key wakes a worker:
      WorkQueue._become_queued: ["self._wake_one_worker()", "if len(self._queued) == 1: self._wake_one_worker()"]
    done goes through add:
      WorkQueue.done: ["self._become_queued(key)", "del self._states[key]; self.add(key)"]
    a second change during the work queues the key:
      WorkQueue.add: ["state is None", "state not in (_State.QUEUED, _State.PROCESSING)"]
    the count of failures stops at the last doubling:
      FailureLimiter.delay_after_failure: ["earlier_failures + 1", "min(earlier_failures + 1, _MAX_DOUBLINGS)"]
    the maximum also cuts the overall rate:
      FailureLimiter.delay_after_failure: ["self._overall_rate.reserve(now)", "min(self._overall_rate.reserve(now), self._maximum)"]
  right:
    the queue runs from right to left, without metrics:
      WorkQueue.add: ["self._metrics.record_added(key)", "pass"]
      WorkQueue.done: ["self._metrics.record_done(key)", "pass"]
      WorkQueue._become_queued: ["append(", "appendleft("]
      WorkQueue.get: ["popleft(", "pop(", "self._metrics.record_taken(key)", "pass"]
    a worker lets others run first, and the overflow is caught:
      WorkQueue.get: ["while not", "await asyncio.sleep(0)\n    while not"]
      FailureLimiter.delay_after_failure: |
        self._failures[key] = self._failures.get(key, 0) + 1
        try:
            delay = min(self._maximum, self._base * 2 ** (self._failures[key] - 1))
        except OverflowError:
            delay = self._maximum
        return max(self._overall_rate.reserve(now), delay)
replicaset:
  wrong:
    only Pending and Running pods are active:
      is_active: return objects.status(pod).get("phase") in ("Pending", "Running") and not objects.is_terminating(pod)
    each pod has a node:
      compute_plan: ["_crowding(active, related)", "{objects.uid(pod): sum(pods.is_active(each) and each['spec']['nodeName'] == pod['spec']['nodeName'] for each in related) for pod in active}"]
    finished pods crowd a node:
      compute_plan: ["_crowding(active, related)", "{objects.uid(pod): sum(pods.node_name(each) == pods.node_name(pod) for each in related) for pod in active}"]
    a further label spoils a pod:
      compute_status: ["items() <=", "items() =="]
    the old status is the start of the new one:
      compute_status: ["{'replicas': len(active),", "{**objects.status(replica_set), 'replicas': len(active),"]
  right:
    a ranking of its own:
      compute_plan: |
        def rank(pod):
            phase = {"Unknown": 1, "Running": 2}.get(objects.status(pod).get("phase"), 0)
            return bool(pods.node_name(pod)), phase, pods.is_ready(pod), -nodes.count(pods.node_name(pod))
        nodes = [pods.node_name(pod) for pod in related if pods.is_active(pod)]
        active = sorted(filter(pods.is_active, reversed(owned)), key=rank)
        surplus = 0 if objects.is_terminating(replica_set) else len(active) - objects.replicas(replica_set)
        return Plan(create=max(0, min(-surplus, BURST)), delete=tuple(active[: max(0, min(surplus, BURST))]))
    copies protect the cache:
      compute_plan: ["active = [pod for", "import copy\n    active = [copy.deepcopy(pod) for", "ranked[:surplus]", "reversed(ranked[:surplus])"]
      compute_status: ["if min_ready_seconds:", "if True:"]
rollout:
  wrong:
    a limit of 0 gets the default:
      bounds: ["rolling.get('maxUnavailable', '25%')", "rolling.get('maxUnavailable') or '25%'"]
    each old set gets the whole budget:
      _shrink_old_sets: ["spare -= remove_pods", "remove_pods"]
    ready pods count as available:
      _shrink_old_sets: ["minimum_available = ", "available_pods = lambda each: min(objects.replicas(each), objects.status(each).get('readyReplicas', 0))\n    minimum_available = "]
    the status always has the available pods:
      _shrink_old_sets: ["available_pods(new)", "min(objects.replicas(new), new['status']['availableReplicas'])"]
    the old sets are sorted in place:
      _shrink_old_sets: ["oldest_first = sorted(old, key=revisions.creation_order)", "old.sort(key=revisions.creation_order); oldest_first = old"]
  right:
    one pod at a time, the newest set first:
      _shrink_old_sets: |
        minimum = objects.replicas(deployment) - bounds(deployment).unavailable
        if sum_of_sizes(old) + available_pods(new) <= minimum:
            return []
        sick = [each for each in old if objects.replicas(each) > available_pods(each)]
        chosen = sick or [each for each in old if objects.replicas(each)]
        return [Scale(objects.name(each), objects.replicas(each), objects.replicas(each) - 1) for each in chosen[-1:]]
    one step shrinks and grows:
      compute_rolling: ["[Scale(objects.name(new), current, size)]", "[*_shrink_old_sets(deployment, new, old), Scale(objects.name(new), current, size)]"]
filter:
  wrong:
    a missing value differs from an empty one:
      tolerates: ["(toleration.get('value') or '') == (taint.get('value') or '')", "toleration.get('value') == taint.get('value')"]
    an address that ends like the wildcard is one:
      HostPort.conflicts: ["_ALL_ADDRESSES in (self.ip, other.ip)", "_ALL_ADDRESSES in self.ip or _ALL_ADDRESSES in other.ip"]
    one toleration must cover all taints:
      may_run_on: |
        hard = [taint for taint in taints if taint.effect in _HARD]
        return not hard or any(all(is_tolerated((each,), taint) for taint in hard) for each in tolerations)
    ports are compared by identity:
      HostPort.conflicts: ["self.port != other.port", "self.port is not other.port"]
    the score goes through a float:
      score_of: ["MAX_SCORE * count // highest_count", "int(count / highest_count * MAX_SCORE)"]
  right:
    a table of operators:
      tolerates: |
        fields = {"": ["value"], "Equal": ["value"], "Exists": []}.get(toleration.get("operator", ""))
        if fields is None:
            return False
        fields += [name for name in ("key", "effect") if toleration.get(name)]
        return all(toleration.get(name, "") == taint.get(name, "") for name in fields)
    the rest is rounded up, and never negative:
      score_of: return max(0, -(100 * (count - highest_count) // highest_count)) if highest_count else 100
      HostPort.conflicts: return (self.protocol, self.port) == (other.protocol, other.port) and len({self.ip, other.ip} - {"0.0.0.0"}) < 2
podplan:
  wrong:
    the attempt counts the containers that are left:
      _Planner._plan_start: ["0 if last is None else last.attempt + 1", "sum(each.name == name for each in self._view.containers)"]
    the attempt counts the sandboxes that are left:
      _Planner.plan_new_sandbox: ["_next_sandbox_attempt(self._view)", "len(self._view.sandboxes)"]
    a container of a dead sandbox is current:
      _Planner._plan_container: ["self._view.current(name)", "self._view.latest(name)"]
    a dead sandbox counts as a second one:
      compute_pod_actions: ["len(ready_sandboxes) > 1", "len(view.sandboxes) > 1"]
    the policy of the pod decides alone:
      _Planner._plan_container: ["should_restart(container, policy, current)", "policy == 'Always' or (policy == 'OnFailure' and current.exit_code != 0)"]
  right:
    one loop, and ephemeral containers first:
      _Planner.plan_containers: |
        self._plan_ephemeral_containers()
        for container in self._unfinished_containers() if self._plan_init_containers() else ():
            self._plan_container(container, self._policy, init=False)
        return self._collected_actions()
      _Planner._plan_init_containers: |
        for place, container in enumerate(self._init_containers):
            is_done = self._sidecar_has_started if is_sidecar(container) else self._init_has_succeeded
            blocks = place >= self._count_passed_init_containers() and not is_done(container)
            if blocks or is_sidecar(container):
                self._plan_container(container, "Always" if is_sidecar(container) else init_policy(self._policy), init=True)
            if blocks:
                return False
        return True
    the startup probe first, and other messages:
      _Planner._plan_container: |
        current = self._view.current(container["name"])
        if current is None or current.state == EXITED:
            if current is None or should_restart(container, policy, current):
                self._plan_start(container["name"], init=init)
            return
        has_changed = current.hash not in ("", hash_container(container)) and (is_sidecar(container) or not init)
        if has_changed or current.state in (CREATED, UNKNOWN):
            return self._plan_replacement(current, "replaced", init=init)
        results = self._probe_results(current)
        for result, reason in ((results.startup, KillReason.STARTUP_PROBE), (results.live, KillReason.LIVENESS_PROBE)):
            if result is False:
                return self._plan_kill_for_probe(container, current, reason, "unhealthy", init=init)
rules:
  wrong:
    all Services share one chain:
      _add_external_addresses: ["chain_name('external', port)", "'external'"]
    the balancer's addresses replace the external ones:
      _add_external_addresses: ["(*port.external_ips, *port.load_balancer_ips)", "port.load_balancer_ips or port.external_ips"]
    only the first range has pods:
      _external_chain: ["SourceIn(settings.cluster_cidrs)", "SourceIn(settings.cluster_cidrs[:1])"]
    a node without an endpoint serves nobody:
      _add_external_addresses: ["if port.cluster:", "if port.external_endpoints:"]
    the external policy chooses the chain of the cluster IP:
      _add_cluster_ip: ["port.internal_local", "port.external_local"]
  right:
    the chain itself drops, and the host comes first:
      _add_external_addresses: ["if not port.external_endpoints:", "if not port.cluster:"]
      _external_chain: |
        everywhere = Goto(_cluster_chain_name(port))
        masqueraded = (SourceIsHost(),) if port.external_local else ()
        rules = [Rule(masqueraded, Jump(MARK)), Rule(masqueraded, everywhere)]
        if port.external_local:
            rules += [Rule((SourceIn((network,)),), everywhere) for network in settings.cluster_cidrs]
            rules.append(Rule((), Goto(_local_chain_name(port)) if port.node else Drop()))
        return Chain(tuple(rules))
    each key is in both maps, and the maps jump:
      _add_external_addresses: ["if not port.external_endpoints:", "if True:", "SERVICE_IPS, key, Goto", "SERVICE_IPS, key, Jump", "node_port_key, Goto", "node_port_key, Jump"]
