// A worker that holds a terminal's WebSocket, in the protocol v5.channel.k8s.io. A message's first byte is its channel.
//
// The page's own thread is busy drawing during a flood, and the output would queue up where nothing can skip it.
// The page posts `{url, keptLines}` first, then `{input}`, `{size}`, and `{isDrawn}` after each `{output}`.

import { Backlog } from "./backlog.js";

const PROTOCOL = "v5.channel.k8s.io";
const [STDIN, STDOUT, STDERR, RESULT, RESIZE] = [0, 1, 2, 3, 4];
let [socket, backlog] = [];

function open({ url, keptLines }) {
  const ending = { wasOpen: false };
  backlog = new Backlog((output) => postMessage({ output }), keptLines);
  socket = new WebSocket(url, [PROTOCOL]);
  socket.binaryType = "arraybuffer";
  socket.onopen = () => { ending.wasOpen = true; postMessage({ isOpen: true }); };
  socket.onclose = () => postMessage({ ending });
  socket.onmessage = ({ data }) => {
    const [[channel], bytes] = [new Uint8Array(data), new Uint8Array(data).subarray(1)];
    if (channel === STDOUT || channel === STDERR) backlog.add(bytes);
    else if (channel === RESULT && bytes.length) ending.result = JSON.parse(new TextDecoder().decode(bytes));
  };
}

function transmit(channel, text) {
  if (socket.readyState === WebSocket.OPEN) socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
}

onmessage = ({ data }) => {
  if (data.url) open(data);
  else if (data.isDrawn) backlog.finished();
  else if (data.size) transmit(RESIZE, JSON.stringify(data.size));
  else transmit(STDIN, data.input);
};
