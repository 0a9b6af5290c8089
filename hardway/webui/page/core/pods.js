// Summarizes a pod's state in one word. Does no I/O.

const BEGINNING = new Set(["ContainerCreating", "PodInitializing"]);

const condition = (pod, type) => (pod.status?.conditions ?? []).find((each) => each.type === type);

export const isWell = (pod) => pod.status?.phase === "Succeeded" || (pod.status?.phase === "Running" && condition(pod, "Ready")?.status === "True");

// One word for the state of a pod, as in kubectl's column STATUS but with NotReady, and a tone for its colour.
export function state(pod) {
  const statuses = [...(pod.status?.initContainerStatuses ?? []), ...(pod.status?.containerStatuses ?? [])];
  const blocked = statuses.map((each) => each.state?.waiting?.reason).find((reason) => reason && !BEGINNING.has(reason));
  const phase = pod.status?.phase === "Running" && !isWell(pod) ? "NotReady" : pod.status?.phase;
  const word = pod.metadata.deletionTimestamp ? "Terminating" : pod.status?.reason ?? blocked ?? phase ?? "Unknown";
  const bad = Boolean(blocked) || pod.status?.phase === "Failed" || condition(pod, "PodScheduled")?.status === "False";
  return { word, tone: isWell(pod) ? "good" : bad ? "bad" : "busy" };
}
