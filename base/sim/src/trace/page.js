// Shows a trace frame by frame. A frame is what the reader sees as one step.
// Texts of the trace enter the document only as text nodes.

/**
 * A `Step` with the fields of its `What`, as html.rs writes it.
 * @typedef {{ at: number, who: number | string, text: string }} Common `who` is a node's index, or a name.
 * @typedef {Common & { kind: "send" | "receive" | "lost", message: number, peer: number }} Message
 * @typedef {Common & { kind: "state", role: string, committed: number }} State
 * @typedef {Common & { kind: "log", first: number, durable: number }} Log
 * @typedef {Common & { kind: "wire", to: number, isBroken: boolean }} Wire
 * @typedef {Common & { kind: "rewind", to: number }} Rewind
 * @typedef {"start" | "crash" | "pause" | "resume" | "disk" | "apply" | "link" | "detail" | "client" | "fault"} Action
 * @typedef {Common & { kind: Action | "broken" | "name" | "chapter" | "caption" | "facts" | "points" }} Note
 * @typedef {Message | State | Log | Wire | Rewind | Note} Step
 */
/** @typedef {{ head: Step, start: number, end: number, chapter: string[], isMark: boolean }} Frame */
/** @typedef {{ at: number, label: string }} Point A position on a hash ring, from 0 to 99. */
/**
 * @typedef {{ life: string, isNamed?: boolean, latest?: Step }} Presence
 * @typedef {Presence & { state?: State, log?: Log, facts?: string, points?: Point[] }} NodeView
 */
/** @typedef {(from: number, to: number) => boolean} IsBroken */

/** The most items of a list, and the most characters of a text, that the document gets. */
const MOST_ITEMS = 300;
const MOST_CHARACTERS = 100_000;
/** The most steps in the list beside the page. */
const MOST_LINKS = 120;
/** The longest log that is shown in full. */
const MOST_ENTRIES = 12;
/** The most further cells that align a log with the others. */
const MOST_PADDING = 6;
/** The colours of terms. Red is kept for failures. */
const HUES = [185, 220, 35, 280, 150, 320];
/** The radius of a hash ring. */
const RADIUS = 110;
/** The kinds of steps that describe, and in which nothing happens. */
const DESCRIPTIONS = new Set(["name", "chapter", "state", "log", "facts", "points", "wire", "rewind"]);
const FAULTS = new Set(["crash", "pause", "fault", "broken"]);

const $ = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const slider = /** @type {HTMLInputElement} */ ($("slider"));
const filter = /** @type {HTMLInputElement} */ ($("filter"));

/** @type {{ seed: string, dropped: number, nodes: string[], steps: Step[] }} */
const { seed, dropped, nodes, steps } = JSON.parse($("trace").textContent ?? "");
const names = new Map(steps.filter((step) => step.kind === "name").map((step) => [step.who, step.text]));
const kinds = new Set(steps.map((step) => step.kind));
const frames = splitIntoFrames();
const firstBroken = steps.findIndex((step) => step.kind === "broken");
const brokenFrame = frames.findIndex((frame) => frame.end > firstBroken);

/** The frames at which a skip ends: each fault, or the outcome of each chapter. */
const stops = [...frames.keys()].filter(
  (index) => index === 0 || index === frames.length - 1 || frames[kinds.has("chapter") ? index + 1 : index].isMark,
);

/** The index of the frame on display, and those of the frames that pass the filter. */
let current = 0;
let listed = [...frames.keys()];
let playTimer = 0;
let addressTimer = 0;

// The run.

/** Begins a frame at each caption or, in a trace without captions, wherever something happens. */
function splitIntoFrames() {
  /** @type {Frame[]} */
  const all = [];
  /** @type {string[]} */
  const paragraphs = [];
  steps.forEach((head, index) => {
    if (head.kind === "chapter") paragraphs.push(head.text);
    if (kinds.has("caption") ? head.kind !== "caption" : DESCRIPTIONS.has(head.kind)) return;

    const last = all.at(-1);
    // A node completes its move after a violation, and only then reports its state.
    if (last?.head.kind === "broken" && last.head.at === head.at) return;

    if (last) last.end = index;
    const isMark = paragraphs.length > 0 || FAULTS.has(head.kind);
    const chapter = last && paragraphs.length === 0 ? last.chapter : paragraphs.splice(0);
    all.push({ head, start: last ? index : 0, end: steps.length, chapter, isMark });
  });

  // A closing remark, like an empty trace, needs a frame of its own.
  if (paragraphs.length > 0 || all.length === 0) {
    /** @type {Step} */
    const head = { at: 0, who: "", kind: "caption", text: "The run ends." };
    all.push({ head, start: steps.length, end: steps.length, chapter: paragraphs, isMark: true });
  }
  return all;
}

/**
 * Returns the steps before `end`, without those that a rewind has undone.
 * @returns {Step[]}
 */
function past(/** @type {number} */ end) {
  const all = steps.slice(0, Math.max(0, end));
  const rewind = all.findLast((step) => step.kind === "rewind");
  return rewind ? [...past(rewind.to - dropped), ...all.slice(all.indexOf(rewind) + 1)] : all;
}

/** Returns the cluster before the step `end`. This takes milliseconds, so nothing is cached. */
function replay(/** @type {number} */ end) {
  /** @type {NodeView[]} */
  const views = nodes.map(() => ({ life: "" }));
  /** @type {NodeView} */
  const world = { life: "" };
  /** @type {Map<number, Message>} */
  const flights = new Map();
  /** @type {Map<string, boolean>} */
  const wires = new Map();
  for (const step of past(end)) {
    const view = (typeof step.who === "number" && views[step.who]) || world;
    if (step.kind === "send") flights.set(step.message, step);
    else if (step.kind === "receive" || step.kind === "lost") flights.delete(step.message);
    else if (step.kind === "state") view.state = step;
    else if (step.kind === "log") view.log = step;
    else if (step.kind === "facts") view.facts = step.text;
    else if (step.kind === "name") view.isNamed = true;
    else if (step.kind === "points") view.points = lines(step.text).map(toPoint);
    else if (step.kind === "wire") wires.set(`${step.who} ${step.to}`, step.isBroken);
    else if (step.kind === "crash") view.life = "down";
    else if (step.kind === "pause") view.life = "paused";
    else if (step.kind === "start" || step.kind === "resume") view.life = "";
    if (!DESCRIPTIONS.has(step.kind)) view.latest = step;
  }
  /** @type {IsBroken} */
  const isBroken = (from, to) => wires.get(`${from} ${to}`) ?? false;
  return { views, world, flights: [...flights.values()], isBroken };
}

function toPoint(/** @type {string} */ line) {
  return { at: Number.parseInt(line, 10), label: line.slice(line.indexOf(" ") + 1) };
}

/** Returns the nodes that exist, in the order of a hash ring if there is one. A story names a node when it joins. */
function members(/** @type {NodeView[]} */ views) {
  const exists = (/** @type {number} */ node) => views[node].isNamed || !names.has(node) || !kinds.has("caption");
  const position = (/** @type {number} */ node) => views[node].points?.[0]?.at ?? 100;
  return [...views.keys()].filter(exists).sort((one, other) => position(one) - position(other));
}

// Words.

function nameOf(/** @type {number | string} */ who) {
  return typeof who === "string" ? who : (names.get(who) ?? nodes[who] ?? `node ${who}`);
}

function sentence(/** @type {Step} */ step) {
  const name = nameOf(step.who);
  if (step.kind === "send") return `${name} sends to ${nameOf(step.peer)}: ${step.text}`;
  if (step.kind === "receive") return `${name} receives from ${nameOf(step.peer)}: ${step.text}`;
  if (step.kind === "lost") return `A message from ${name} to ${nameOf(step.peer)} is lost: ${step.text}`;
  return name && step.kind !== "caption" ? `${name} ${step.text}` : step.text;
}

/** Returns each pair of these nodes once. */
function pairs(/** @type {number[]} */ among) {
  return among.flatMap((one, index) => among.slice(index + 1).map((other) => [one, other]));
}

/** Lists the broken links between nodes that are up. */
function describeCuts(/** @type {NodeView[]} */ views, /** @type {IsBroken} */ isBroken) {
  const cuts = pairs([...views.keys()].filter((node) => views[node].life !== "down")).flatMap(([one, other]) => {
    const [from, to] = isBroken(one, other) ? [one, other] : [other, one];
    if (!isBroken(from, to)) return [];
    return `${nameOf(from)}\u00a0${isBroken(to, from) ? "↔" : "→"}\u00a0${nameOf(to)}`;
  });
  return cuts.length > 0 ? `Broken links: ${cuts.join(", ")}` : "";
}

function lines(text = "") {
  return text ? text.replace(/\n$/, "").split("\n") : [];
}

/** Spells out the characters that are invisible or would reorder their neighbours. */
function printable(/** @type {string} */ text) {
  const half = MOST_CHARACTERS / 2;
  const short = text.length > MOST_CHARACTERS ? `${text.slice(0, half)} […] ${text.slice(-half)}` : text;
  const code = (/** @type {string} */ it) => `U+${it.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
  return short.replace(/(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu, code);
}

// Drawing.

/** @type {(tag: string, className: string, ...children: (Node | string)[]) => HTMLElement} */
const html = (tag, className, ...children) => {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children.map((child) => (typeof child === "string" ? printable(child) : child)));
  return element;
};

/** @type {(tag: string, attributes: Record<string, string | number>, ...children: (Node | string)[]) => Element} */
const svg = (tag, attributes, ...children) => {
  const element = document.createElementNS($("ring").namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
};

/** @type {<T>(tag: string, items: T[], draw: (item: T) => HTMLElement) => HTMLElement[]} */
const capped = (tag, items, draw) => {
  const rest = items.length > MOST_ITEMS ? [html(tag, "", `and ${items.length - MOST_ITEMS} more`)] : [];
  return [...items.slice(0, MOST_ITEMS).map(draw), ...rest];
};

/** Returns the first index of a log that must be visible. Of a long log, that is only the end. */
function firstShown(/** @type {Log} */ { first, text }) {
  const { length } = lines(text);
  return length > MOST_ENTRIES ? first + length - MOST_ENTRIES / 2 : first;
}

/** Draws a log, so that its entries stand below those of a log that begins at `leftmost`. */
function drawLog(/** @type {NodeView} */ { log, state }, /** @type {number} */ leftmost) {
  if (!log) return [];
  if (!log.text) return [html("span", "standing", log.first > 1 ? `a snapshot up to ${log.first - 1}` : "empty log")];

  const entries = lines(log.text);
  return Array.from({ length: log.first + entries.length - leftmost }, (_, offset) => {
    const index = leftmost + offset;
    const text = entries[index - log.first];
    if (!text) return html("span", "entry hole", html("small", "", String(index)), index < log.first ? "…" : "–");

    const isCommitted = index <= (state?.committed ?? 0);
    const isDurable = index <= log.durable;
    const cell = html("span", "entry", html("small", "", String(index)), text);
    cell.classList.toggle("durable", isDurable);
    cell.classList.toggle("committed", isCommitted);
    cell.title = `entry ${index}: ${isDurable ? "on disk" : "in memory"}${isCommitted ? ", committed" : ""}`;

    const term = [...text.split(" ")[0]].reduce((hash, letter) => (hash * 31 + letter.charCodeAt(0)) % 9973, 0);
    cell.style.setProperty("--hue", String(HUES[term % HUES.length]));
    return cell;
  });
}

function drawFacts(/** @type {NodeView} */ view, /** @type {NodeView} */ before) {
  const known = new Set(lines(before.facts ?? view.facts));
  return capped("div", lines(view.facts), (line) => html("div", known.has(line) ? "" : "new", line));
}

/** Returns the class of a node, and the sign beside its name. */
function appearance(/** @type {NodeView} */ { life, state }) {
  if (life) return [life, life === "down" ? " ✕" : " ‖"];
  return state?.role === "leader" ? ["leader", " ★"] : ["", ""];
}

function drawNodes(/** @type {NodeView[]} */ views, /** @type {NodeView[]} */ before) {
  const logs = views.flatMap(({ log }) => (log?.text ? [log] : []));
  // All cells are equally wide. A long entry breaks between its words.
  const pieces = logs.flatMap((log) => lines(log.text)).flatMap((line) => (line.length > 5 ? line.split(" ") : line));
  const letters = pieces.reduce((most, piece) => Math.max(most, piece.length), 2);
  $("nodes").style.setProperty("--letters", String(Math.min(letters, 16)));

  const digest = (/** @type {NodeView} */ { life, state, log, facts }) =>
    JSON.stringify([life, state?.text, state?.committed, log?.text, log?.first, log?.durable, facts]);
  return members(views).map((node) => {
    const view = views[node];
    const [look, sign] = appearance(view);
    const standing = view.life === "down" ? "down" : [view.life, view.state?.text].filter(Boolean).join(", ");
    const label = html("div", "", html("b", "", nameOf(node), sign), html("div", "standing", standing));

    const own = view.log ? firstShown(view.log) : 0;
    const near = logs.map(firstShown).filter((first) => first >= own - MOST_PADDING);
    const log = html("div", "log", ...drawLog(view, Math.min(...near)));
    const facts = html("div", "facts", ...drawFacts(view, before[node]));
    const isUndescribed = !view.log && !kinds.has("caption");
    if (isUndescribed && view.latest) facts.append(printable(`last step: ${sentence(view.latest)}`));

    const row = html("div", `node ${look}`, label, html("div", "", log, facts));
    row.classList.toggle("changed", digest(view) !== digest(before[node]));
    return row;
  });
}

/** Returns the centre of a node on the ring, its label, and half of its width. */
function seat(/** @type {number} */ node) {
  const angle = 2 * Math.PI * (node / nodes.length - (nodes.length === 2 ? 0.25 : 0));
  const name = printable(nameOf(node));
  const label = name.length > 11 ? `${name.slice(0, 7)}…${name.slice(-3)}` : name;
  return { x: 120 * Math.sin(angle), y: -108 * Math.cos(angle), label, half: Math.max(21, 4 * label.length + 6) };
}

/** Returns the way between the outlines of two nodes, along the x-axis of `transform`. */
function way(/** @type {number[]} */ ends) {
  const [from, to] = ends.map(seat);
  const angle = Math.atan2(to.y - from.y, to.x - from.x);
  const edge = (/** @type {number} */ half) => 26 + (half - 21) * Math.abs(Math.cos(angle));
  const start = edge(from.half);
  const length = Math.hypot(to.x - from.x, to.y - from.y) - start - edge(to.half);
  return { start, length, transform: `translate(${from.x} ${from.y}) rotate(${(angle * 180) / Math.PI})` };
}

/** Draws a message beside its wire, so that the two directions do not overlap. */
function drawArrow(/** @type {Message} */ { kind, who, peer }) {
  const { start, length, transform } = way(kind === "receive" ? [peer, Number(who)] : [Number(who), peer]);
  const tip = start + length * { send: 0.75, lost: 0.5, receive: 1 }[kind];
  return svg(
    "g",
    { class: kind, transform: `${transform} translate(0 6)` },
    svg("path", { class: "shaft", d: `M${start} 0H${tip}` }),
    svg("path", { d: kind === "lost" ? `M${tip - 5} -5l10 10m0 -10l-10 10` : `M${tip - 8} -5l8 5l-8 5` }),
  );
}

/** Draws a wire if a direction works, and a dead end at the sender of each direction that does not. */
function drawLink(/** @type {number[]} */ ends, /** @type {IsBroken} */ isBroken) {
  const cuts = [ends, ends.toReversed()].filter(([from, to]) => isBroken(from, to));
  const deadEnds = cuts.map(way).map(({ start, length, transform }) => {
    return svg("path", { class: "cut", transform, d: `M${start - 5} 0H${start + length / 5}m0 -4v8` });
  });
  if (cuts.length === 2) return deadEnds;

  const [from, to] = ends.map(seat);
  return [svg("path", { class: "wire", d: `M${from.x} ${from.y}L${to.x} ${to.y}` }), ...deadEnds];
}

/** @type {(views: NodeView[], messages: Message[], isBroken: IsBroken) => Element[]} */
const drawRing = (views, messages, isBroken) => {
  const shown = members(views);
  const links = pairs(shown).flatMap((ends) => drawLink(ends, isBroken));
  const distinct = new Map(messages.map((it) => [`${it.kind} ${it.who} ${it.peer}`, it]));
  const arrows = [...distinct.values()].filter((it) => it.who !== it.peer).map(drawArrow);
  const badges = shown.map((node) => {
    const { x, y, label, half } = seat(node);
    const outline = svg("rect", { x: x - half, y: y - 21, width: 2 * half, height: 42, rx: 21 });
    return svg(
      "g",
      { class: appearance(views[node])[0] },
      outline,
      svg("text", { x, y, "font-size": label.length > 3 ? 13 : 17 }, label),
    );
  });
  return [...links, ...arrows, ...badges];
};

/** Returns the coordinates of a position on the hash ring. 0 is at the top. */
function polar(/** @type {number} */ at, /** @type {number} */ radius) {
  return { x: radius * Math.sin((at * Math.PI) / 50), y: -radius * Math.cos((at * Math.PI) / 50) };
}

/** Draws each node of a hash ring with the arc that it owns. Nodes are named inside, and keys outside. */
function drawCircle(/** @type {NodeView[]} */ views) {
  const owners = members(views).flatMap((node) => {
    const [own, ...keys] = views[node].points ?? [];
    return own ? { node, own, keys } : [];
  });
  const label = (/** @type {Point} */ { at, label }, /** @type {number} */ radius, /** @type {string} */ anchor) =>
    svg("text", { ...polar(at, radius), "text-anchor": anchor }, printable(label));

  const arcs = owners.map(({ node, own, keys }, index) => {
    const start = index > 0 ? owners[index - 1].own.at : owners[owners.length - 1].own.at - 100;
    // An arc of SVG cannot be a whole circle, so this one has two halves.
    const [first, ...others] = [start, (start + own.at) / 2, own.at].map((at) => polar(at, RADIUS));
    const path = others.map(({ x, y }) => `A${RADIUS} ${RADIUS} 0 0 1 ${x} ${y}`).join("");
    const [inner, outer] = [-14, 7].map((offset) => polar(own.at, RADIUS + offset));
    const dots = keys.slice(0, MOST_ITEMS).flatMap((key) => {
      const { x, y } = polar(key.at, RADIUS);
      return [svg("circle", { cx: x, cy: y, r: 4.5 }), label(key, RADIUS + 13, key.at < 50 ? "start" : "end")];
    });
    const arc = svg(
      "g",
      { class: "arc" },
      svg("path", { d: `M${first.x} ${first.y}${path}M${inner.x} ${inner.y}L${outer.x} ${outer.y}` }),
      svg("g", { class: "owner" }, label(own, RADIUS - 30, "middle")),
      ...dots,
    );
    /** @type {SVGElement} */ (arc).style.setProperty("--hue", String(HUES[node % HUES.length]));
    return arc;
  });
  return [label({ at: 0, label: "0" }, RADIUS + 30, "middle"), ...arcs];
}

/** Lists the frames around the current one. Other chapters are folded, unless the reader searches. */
function showList() {
  const isOpen = (/** @type {number} */ index) =>
    filter.value !== "" || frames[index].chapter === frames[current].chapter;
  const shown = listed.filter((index) => isOpen(index) || frames[index].isMark);
  const first = Math.max(0, shown.findLastIndex((index) => index <= current) - MOST_LINKS / 2);
  const hadFocus = $("steps").contains(document.activeElement);
  const links = shown.slice(first, first + MOST_LINKS).flatMap((index) => {
    const { head, isMark, chapter } = frames[index];
    const heading = isMark && chapter.length > 0 ? [html("a", "heading", chapter[0])] : [];
    const link = html("a", "", html("small", "", `${index + 1}`), sentence(head).slice(0, 120));
    link.ariaCurrent = index === current ? "step" : null;
    return (isOpen(index) ? [...heading, link] : heading).map((it) => Object.assign(it, { href: `#${index + 1}` }));
  });
  $("steps").replaceChildren(...links);

  const link = links.find((it) => it.ariaCurrent);
  if (link) $("steps").scrollTop = link.offsetTop - $("steps").clientHeight / 2;
  if (hadFocus) link?.focus();
}

function show() {
  const { head, start, end, chapter } = frames[current];
  const [before, { views, world, flights, isBroken }] = [replay(start || end), replay(end)];
  const events = steps.slice(start, end).filter(({ kind }) => kind !== "caption" && !DESCRIPTIONS.has(kind));
  const broken = events.find((step) => step.kind === "broken");

  $("sentence").textContent = printable(sentence(head).split("\n")[0]);
  $("chapter").replaceChildren(...chapter.map((text) => html("p", "", text)));
  $("broken").hidden = !broken;
  $("evidence").textContent = printable(broken?.text ?? "");
  $("nodes").replaceChildren(...drawNodes(views, before.views));
  $("world").replaceChildren(...drawFacts(world, before.world));

  const ended = events.filter((step) => "peer" in step).filter((step) => step.kind !== "send");
  const route = (/** @type {Message} */ it) => html("b", "", `${nameOf(it.who)} → ${nameOf(it.peer)} `);
  $("ring").replaceChildren(...drawRing(views, [...flights, ...ended], isBroken));
  $("circle").replaceChildren(...drawCircle(views));
  $("cuts").textContent = printable(describeCuts(views, isBroken));
  $("flights").replaceChildren(...capped("li", flights, (it) => html("li", "", route(it), it.text)));
  const others = events.filter((step) => step !== broken);
  $("events").replaceChildren(...capped("li", others, (it) => html("li", it.kind, sentence(it))));
  $("time").textContent = head.at > 0 ? `at ${(head.at / 1e6).toFixed(6)} s` : "";

  slider.valueAsNumber = current + 1;
  Object.assign($("position"), { href: `#${current + 1}`, textContent: `${current + 1}/${frames.length}` });
  $("back").ariaDisabled = String(neighbour(-1) === undefined);
  $("forward").ariaDisabled = String(neighbour(1) === undefined);
  $("skip").ariaDisabled = String(neighbour(1, stops) === undefined);
  showList();
}

// Moving.

/** Returns the nearest frame in a direction. */
function neighbour(/** @type {number} */ direction, among = listed) {
  return direction > 0 ? among.find((index) => index > current) : among.findLast((index) => index < current);
}

/** Shows a frame, and stops playing. */
function go(index = current) {
  clearTimeout(playTimer);
  playTimer = 0;
  $("play").textContent = "Play";
  current = index;
  show();

  // Browsers limit how often the address may change, and a held key exceeds that.
  clearTimeout(addressTimer);
  addressTimer = setTimeout(() => history.replaceState(null, "", `#${current + 1}`), 100);
}

function play(index = neighbour(1) ?? listed[0]) {
  go(index);
  if (neighbour(1) === undefined) return;

  const { isMark, chapter } = frames[current];
  const readingTime = isMark ? 45 * chapter.join("").length : 0;
  playTimer = setTimeout(() => play(), kinds.has("caption") ? 1500 + readingTime : 300);
  $("play").textContent = "Pause";
}

/** Shows the frame that the address names. Without one, a story opens at its start, and a failure at its cause. */
function followAddress() {
  const named = Number(location.hash.slice(1)) - 1;
  const opening = kinds.has("chapter") ? 0 : Math.max(0, brokenFrame);
  go(frames[named] ? named : opening);
  // Leave a bare address as it is, so that a reload after another run finds the new failure.
  clearTimeout(addressTimer);
}

function onKey(/** @type {KeyboardEvent} */ event) {
  if (event.target === filter || event.altKey || event.ctrlKey || event.metaKey) return;

  const among = event.shiftKey ? stops : listed;
  if (event.key === "ArrowLeft") go(neighbour(-1, among));
  else if (event.key === "ArrowRight") go(neighbour(1, among));
  else if (event.key === "Home") go(listed.at(0));
  else if (event.key === "End") go(listed.at(-1));
  else if (event.key.toLowerCase() === "p") $("play").click();
  else return;
  event.preventDefault();
}

function onFilter() {
  const wanted = filter.value.toLowerCase();
  const mentions = (/** @type {Frame} */ { start, end, chapter, isMark }) => {
    const events = steps.slice(start, end).filter((step) => !DESCRIPTIONS.has(step.kind));
    return [...(isMark ? chapter : []), ...events.map(sentence)].some((text) => text.toLowerCase().includes(wanted));
  };
  listed = frames.flatMap((frame, index) => (!wanted || mentions(frame) ? index : []));
  go();
}

/** Follows a link to a step without an entry in the history, so that the browser's Back leaves the page. */
function onClick(/** @type {MouseEvent} */ event) {
  const link = /** @type {Element} */ (event.target).closest("a[href^='#']");
  if (!link || event.altKey || event.ctrlKey || event.metaKey || event.shiftKey) return;

  event.preventDefault();
  go(Number(link.getAttribute("href")?.slice(1)) - 1);
}

// The parts that are the same in all frames.

document.title = printable(names.get("") ?? `${firstBroken < 0 ? "The run" : "The failure"} of seed ${seed}`);
$("title").textContent = document.title;
$("origin").textContent = `· a run of the real code${dropped > 0 ? `, without its first ${dropped} steps` : ""}`;
Object.assign($("cause"), { hidden: firstBroken < 0, href: `#${brokenFrame + 1}` });
$("skip").title = kinds.has("chapter") ? "To the outcome of a chapter" : "To the next fault";
$("cut-key").hidden = !kinds.has("wire");
$("hash-ring").hidden = !kinds.has("points");
$("stage").hidden = nodes.length === 0;
$("legend").hidden = !steps.some((step) => step.kind === "log" && step.text);
for (const id of ["network", "messages"]) $(id).hidden = !kinds.has("send") && !kinds.has("receive");

// A link that gets the focus must not scroll under the player, whose height follows the headline.
new ResizeObserver(() => {
  document.documentElement.style.setProperty("--player", `${$("player").offsetHeight}px`);
}).observe($("player"));

slider.max = String(frames.length);
const marks = stops.slice(1).map((index) => ((100 * index) / (frames.length - 1)).toFixed(1));
for (const percent of new Set(marks)) $("marks").appendChild(html("i", "")).style.left = `${percent}%`;

$("back").addEventListener("click", () => go(neighbour(-1)));
$("forward").addEventListener("click", () => go(neighbour(1)));
$("skip").addEventListener("click", () => go(neighbour(1, stops)));
$("play").addEventListener("click", () => (playTimer ? go() : play()));
slider.addEventListener("input", () => go(slider.valueAsNumber - 1));
filter.addEventListener("input", onFilter);
addEventListener("click", onClick);
addEventListener("keydown", onKey);
addEventListener("hashchange", followAddress);
followAddress();
