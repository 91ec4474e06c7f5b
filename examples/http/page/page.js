// The status page. Text from the service becomes text nodes only, never markup.

const POLL_MS = 500;
const HISTORY_MS = 60_000;
const MAX_EVENTS = 100;

/** The latest answer of /cluster, and when it came. */
let cluster = { nodes: [] };
/** The answers of the last minute. */
let samples = [];
/** The last status of each node, also of those that no longer answer. */
const lastStatus = new Map();
/** The events of all nodes, latest first. They stay when their node restarts. */
const events = { elections: [], notices: [] };

// Elements and text.

const byId = (id) => document.getElementById(id);

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** Sets the content of an element. Unchanged parts stay, and with them the selection and the focus. */
function show(id, ...children) {
  patch(byId(id), html("div", {}, ...children));
}

function patch(shown, wanted) {
  const children = [...wanted.childNodes];
  while (shown.childNodes.length > children.length) shown.lastChild.remove();
  children.forEach((child, index) => {
    const old = shown.childNodes[index];
    if (!old) shown.append(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode())) patch(old, child);
    else old.replaceWith(child);
  });
}

/** Returns foreign text with its control characters spelled out, so that it cannot reorder its surroundings. */
function literal(text) {
  const code = (part) => `U+${part.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
  const parts = text.split(/([\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u200b\ufeff])/u);
  return html("bdi", {}, ...parts.map((part, index) => (index % 2 ? html("mark", {}, code(part)) : part)));
}

const number = (value) => (value == null ? "–" : Math.round(value).toLocaleString("en"));
const latency = (ms) => (ms == null ? "–" : `${ms < 10 ? ms.toFixed(1) : number(ms)} ms`);
const clock = (unixMs) => new Date(unixMs).toLocaleTimeString("en-GB");
const link = (node, text) => html("a", { href: `http://${node.address}/` }, text);

function age(seconds) {
  const [size, unit] = [[86_400, "d"], [3600, "h"], [60, "min"]].find(([size]) => seconds >= 2 * size) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

// Nodes.

/** Returns the role by which a node is coloured. */
function tone({ status }) {
  if (!status) return "unreachable";
  return status.leader === null ? "candidate" : status.role;
}

function showHeadline(text, summary, isProblem) {
  document.title = `${text} · stock`;
  show("headline", html("span", { class: isProblem ? "problem" : "" }, text));
  show("summary", summary);
}

function showNodes() {
  const statuses = cluster.nodes.flatMap((node) => node.status ?? []);
  // A deposed leader that is cut off still names itself, in an earlier term.
  const [latest] = statuses.filter((status) => status.leader !== null).sort((a, b) => b.term - a.term);
  showHeadline(
    latest ? `Node ${latest.leader} leads in term ${latest.term}` : "No leader",
    `${statuses.length} of ${cluster.nodes.length} nodes reachable from node ${cluster.served_by}`,
    !latest,
  );
  const leader = statuses.find((status) => status.id === latest?.leader);
  show("nodes", ...cluster.nodes.map((node) => nodeCard(node, leader)));
}

function nodeCard(node, leader) {
  const last = lastStatus.get(node.id);
  // A new leader has no acknowledgement from a node that is down.
  const stored = Math.max(leader?.matched[node.id] ?? 0, last?.committed ?? 0);
  const lag = leader && (last || stored) ? Math.max(0, leader.committed - stored) : null;
  const fact = (name, value) => html("div", {}, html("dt", { class: "muted" }, name), html("dd", {}, number(value)));
  return html("section", { class: "card node", id: `node-${node.id}`, "data-role": tone(node) },
    html("h2", {}, `Node ${node.id}`, html("span", { class: "badge" }, node.status?.role ?? "unreachable")),
    html("p", { class: "muted" }, link(node, node.address), node.id === cluster.served_by ? " · serves this page" : ""),
    html("dl", {}, fact("Term", last?.term), fact("Applied", last?.applied), fact("Lag in entries", lag)),
    ...(node.status ? nodeDetails(node.status) : [
      html("p", { class: "problem" }, literal(node.error)),
      html("p", { class: "muted" }, last ? `Last seen ${age((cluster.at - last.at) / 1000)} ago as ${last.role}` : ""),
    ]),
  );
}

function nodeDetails({ rates, links, uptime_s, write_age_ms }) {
  const row = (name, tag, ...cells) => html("tr", {}, html("th", {}, name), ...cells.map((cell) => html(tag, {}, cell)));
  const rate = (name, of) => row(name, "td", number(of?.per_s), latency(of?.p50_ms), latency(of?.p99_ms));
  return [
    html("table", {},
      row("", "th", "per s", "median", "p99"),
      rate("Writes", rates?.writes), rate("Reads", rates?.reads), rate("Syncs", rates?.syncs),
    ),
    html("p", { class: "muted" }, `Up ${age(uptime_s)} · ${links.length ? `linked to ${links.join(", ")}` : "no links"}`),
    html("p", { class: "problem" }, write_age_ms > 1000 ? `The disk has not answered for ${age(write_age_ms / 1000)}` : ""),
  ];
}

// The last minute.

const position = (time) => 100 - (100 * (cluster.at - time)) / HISTORY_MS;
const plot = (label, ...shapes) =>
  svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label }, ...shapes);

function showHistory() {
  show("timeline", ...cluster.nodes.flatMap(({ id }) => [
    html("span", { class: "muted" }, `Node ${id}`),
    plot(`Roles of node ${id}`, ...samples.map(({ from, at, nodes }) => svg("rect", {
      x: position(from), width: position(at) - position(from), height: 100,
      "data-role": tone(nodes.find((node) => node.id === id) ?? {}),
    }))),
  ]));
  const sum = (values) => values.reduce((a, b) => a + b, 0);
  const worst = (values) => (values.length ? Math.max(...values) : null);
  show("charts",
    chart("Writes per second", (rates) => rates.writes.per_s, sum, number),
    chart("Write latency, p99", (rates) => rates.writes.p99_ms, worst, latency),
    chart("Disk sync, p99", (rates) => rates.syncs.p99_ms, worst, latency),
  );
}

function chart(title, select, combine, format) {
  const ofNode = ({ status }) => (status?.rates && select(status.rates)) ?? [];
  const values = samples.map(({ nodes }) => combine(nodes.flatMap(ofNode)));
  const peak = Math.max(...values);
  const points = samples.map(({ at }, index) => `${position(at)},${98 - (94 * values[index]) / (peak || 1)}`).join(" ");
  return html("section", { class: "card" },
    html("h2", {}, title, html("span", {}, peak ? `peak ${format(peak)}` : "idle")),
    html("p", { class: "figure" }, format(values.at(-1))),
    plot(`${title} in the last minute`,
      svg("polygon", { points: `${position(samples[0].at)},100 ${points} 100,100` }),
      svg("polyline", { points }),
    ),
  );
}

// Events.

const latestFirst = (a, b) => b.unix_ms - a.unix_ms;

function remember(status) {
  lastStatus.set(status.id, { ...status, at: cluster.at });
  for (const kind of Object.keys(events)) {
    const all = [...status[kind].map((event) => ({ ...event, id: status.id })), ...events[kind]];
    const distinct = new Map(all.map((event) => [JSON.stringify(event), event]));
    events[kind] = [...distinct.values()].sort(latestFirst).slice(0, MAX_EVENTS);
  }
}

function showEvents() {
  const shown = events.elections.concat(byId("notices").checked ? events.notices : []);
  show("events", ...shown.sort(latestFirst).map(({ unix_ms, id, role, text }) =>
    html("li", { "data-role": role ?? "notice" }, html("time", {}, clock(unix_ms)), html("b", {}, `Node ${id}`), literal(text)),
  ));
}

// Requests.

async function get(path) {
  const response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(3000) });
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}

/** Returns the new count, or an object with an `error`. */
function change(item, by) {
  const request = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ item, change: by }),
    signal: AbortSignal.timeout(10_000),
  };
  return fetch("stock", request)
    .then((response) => response.json())
    .catch(() => ({ error: "No answer. The change may or may not have been applied." }));
}

async function refreshCluster() {
  const answer = await get("cluster").catch(() => null);
  byId("lost").hidden = answer !== null;
  if (!answer) {
    const others = cluster.nodes.filter((node) => node.id !== cluster.served_by);
    showHeadline("Connection lost", cluster.at ? `The figures are from ${clock(cluster.at)}` : "", true);
    show("lost", "The node that serves this page does not answer. Retrying…",
      ...others.flatMap((node) => [" ", link(node, `Open node ${node.id}`)]));
    return;
  }
  const at = Date.now();
  // A longer time without an answer stays a gap in the timeline.
  cluster = { ...answer, at, from: at - cluster.at < 4 * POLL_MS ? cluster.at : at - POLL_MS };
  samples = [...samples.filter((sample) => sample.at < at && at - sample.at < HISTORY_MS), cluster];
  cluster.nodes.flatMap((node) => node.status ?? []).forEach(remember);
  showNodes();
  showHistory();
  showEvents();
}

async function refreshStock() {
  const page = await get("stock").catch(() => null);
  if (!page) return show("stock-note", html("span", { class: "problem" }, "unavailable; the counts may be outdated"));
  show("stock-note", page.next === null ? "" : `the first ${page.items.length} items`);
  show("stock", ...page.items.map(({ item, count }) => html("li", {}, literal(item), html("b", {}, number(count)))));
}

/** Runs a step again and again, never twice at the same time. */
async function repeat(step, pauseMs) {
  try {
    await step();
  } finally {
    setTimeout(() => repeat(step, pauseMs), pauseMs);
  }
}

byId("notices").addEventListener("change", showEvents);
byId("change").addEventListener("submit", async (event) => {
  event.preventDefault();
  show("outcome", "Sending…");
  const { item, count, error } = await change(byId("item").value, Number(event.submitter.value));
  if (error) show("outcome", html("span", { class: "problem" }, literal(error)));
  else show("outcome", literal(item), `: ${number(count)} in stock`);
});
repeat(refreshCluster, POLL_MS);
repeat(refreshStock, POLL_MS);
repeat(() => byId("traffic").checked && byId("lost").hidden && change("sample", 1), 20);
