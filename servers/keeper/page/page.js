// The page of the admin server. Text from the server only ever becomes a text node.

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 10000;
const MAX_ROWS = 500;

const $ = (id) => document.getElementById(id);
const number = (value) => value.toLocaleString("en", { maximumFractionDigits: 1 });
const state = () => new URLSearchParams(location.hash.slice(1));
const href = (parameters) => `#${new URLSearchParams(parameters)}`;
const note = (text) => html("p", { class: "muted" }, text);
const card = (...children) => html("section", { class: "card" }, ...children);
const heading = (...children) => html("h2", {}, ...children);
const field = ([name, value], attributes = {}) => html("div", attributes, html("dt", {}, name), html("dd", {}, value));

/** The header of the login. It is in memory only, so a reload logs out. */
let authorization = null;
/** The number of the latest rendering. The answers for earlier ones are dropped. */
let rendering = 0;

/** Runs a command of the admin server, and throws its error. */
async function command(name, parameters = {}) {
  const options = { headers: authorization ? { authorization } : {}, signal: AbortSignal.timeout(TIMEOUT_MS) };
  const response = await fetch(`page/${name}?${new URLSearchParams(parameters)}`, options).catch(() => null);
  if (!response) throw new Error("the server does not answer");
  const answer = await response.json().catch(() => ({ error: `the server answers with the status ${response.status}` }));
  if (answer.error) throw Object.assign(new Error(answer.error), { status: response.status });
  return answer;
}

function html(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  for (const child of children) element.append(child ?? "");
  return element;
}

/** Returns foreign text with its invisible characters spelled out, so that it cannot hide or reorder anything. */
function literal(text) {
  const code = (part) => `U+${part.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
  const parts = text.split(/([\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u00ad\u200b\u2060\ufeff])/u);
  const element = html("bdi", text.trim() ? {} : { class: "blank" });
  parts.forEach((part, index) => element.append(index % 2 ? html("mark", {}, code(part)) : part));
  return element;
}

function sentence(error) {
  return `${error.message[0].toUpperCase()}${error.message.slice(1)}.`;
}

function pathLink(path, text = path) {
  return html("a", { href: href({ view: "tree", path }) }, literal(text));
}

function table(headings, rows) {
  const row = (tag, cells) => html("tr", {}, ...cells.map((cell) => html(tag, {}, cell)));
  const body = html("tbody", {}, ...rows.map((cells) => row("td", cells)));
  return html("div", { class: "scroll" }, html("table", {}, html("thead", {}, row("th", headings)), body));
}

/** Returns a table with a filter. It shows the first rows that match, because there may be many thousands. */
function listing(title, headings, items, cells, isCut) {
  const filter = html("input", { type: "search", "aria-label": "Filter", placeholder: "Filter" });
  const result = html("div", { class: "stack" });
  filter.oninput = () => {
    const found = items.filter((item) => Object.values(item).flat().join(" ").includes(filter.value));
    const rest = found.length > MAX_ROWS ? note(`The first ${MAX_ROWS} of ${number(found.length)} are shown.`) : "";
    result.replaceChildren(found.length ? table(headings, found.slice(0, MAX_ROWS).map(cells)) : note("There are none."), rest);
  };
  filter.oninput();
  const cut = isCut ? note("The server has more than it sends in one answer.") : "";
  return [card(html("div", { class: "row" }, heading(title), filter), result, cut)];
}

/** Returns the paths by session. The commands have ids in decimal, and ZooKeeper's logs in hexadecimal. */
function bySession(groups) {
  return new Map(Object.entries(groups).map(([id, paths]) => [`0x${BigInt.asUintN(64, BigInt(id)).toString(16)}`, paths]));
}

async function members() {
  const { myid, members } = await command("members");
  if (!members.length) return [card(heading("Members"), note("This is a standalone server."))];
  const hasLeader = members.some(({ state }) => state?.is_leader);
  const role = (it) => {
    if (!it) return "unknown";
    if (!it.is_voter) return "observer";
    if (it.is_leader) return "leader";
    return hasLeader && it.is_linked ? "follower" : "participant";
  };
  const rows = members.map(({ id, line, state }) => [
    `server.${id}`,
    html("span", { class: state?.is_leader ? "good" : "" }, role(state)),
    id === myid ? "this server" : state?.is_linked ? "connected" : html("span", { class: "bad" }, "not connected"),
    state?.lag == null ? "–" : number(state.lag),
    literal(line),
  ]);
  const headings = ["Server", "Role", "Link", "Entries behind", "Addresses"];
  return [card(heading("Members"), table(headings, rows), note("Only the leader knows how far a server is behind."))];
}

async function sessions() {
  const [{ sessions, is_cut }, dump] = await Promise.all([command("sessions"), command("dump")]);
  const ephemerals = bySession(dump.session_id_to_ephemeral_paths);
  const items = sessions.map((session) => ({ ...session, paths: ephemerals.get(session.id) ?? [] }));
  const links = (paths) => html("div", {},
    ...paths.slice(0, 10).map((path) => html("div", {}, pathLink(path))),
    paths.length > 10 ? note(`and ${number(paths.length - 10)} more`) : "");
  const cells = (it) => [literal(it.id), it.server ?? "imported", it.client ?? "–", `${number(it.timeout / 1000)} s`, links(it.paths)];
  const headings = ["Session", "Server", "Client", "Time-out", "Ephemeral nodes"];
  return listing("Sessions of all servers", headings, items, cells, is_cut || dump.is_cut);
}

async function watches() {
  const answer = await command("watches");
  const groups = [...bySession(answer.session_id_to_watched_paths)];
  const items = groups.flatMap(([id, paths]) => paths.map((path) => ({ id, path })));
  const cells = (it) => [pathLink(it.path), literal(it.id)];
  return listing("Watches on this server", ["Path", "Session"], items, cells, answer.is_cut);
}

async function tree() {
  const path = state().get("path") ?? "/";
  const from = state().get("from") ?? "";
  const names = path.split("/").filter(Boolean);
  const crumbs = names.flatMap((name, depth) => [depth ? " / " : " ", pathLink(`/${names.slice(0, depth + 1).join("/")}`, name)]);
  const go = form("Go to a path", "", "Go", (path) => href({ view: "tree", path }));
  const top = card(html("div", { class: "row" }, html("h2", { id: "path", dir: "ltr" }, pathLink("/"), ...crumbs), go));
  try {
    const node = await command("node", { path, from });
    const details = html("div", { class: "stack" }, data(node), metadata(node));
    return [top, html("div", { class: "row" }, children(node, path, from), details)];
  } catch (error) {
    return [top, refusal(error)];
  }
}

function form(label, value, action, target) {
  const input = html("input", { "aria-label": label, placeholder: label, value });
  const element = html("form", {}, input, html("button", {}, action));
  element.onsubmit = (event) => {
    event.preventDefault();
    location.hash = target(input.value);
  };
  return element;
}

function children({ children, next, stat }, path, from) {
  const page = (from) => href({ view: "tree", path, from });
  const prefix = path === "/" ? "" : path;
  return card(
    heading(`Children: ${number(stat.num_children)}`),
    from || next != null ? form("Begin at the name", from, "Show", page) : "",
    html("ul", { id: "children" }, ...children.map((name) => html("li", {}, pathLink(`${prefix}/${name}`, name)))),
    next == null ? "" : html("a", { id: "next", href: page(next) }, "Next page"),
  );
}

function data({ data, stat }) {
  if (!data) return card(heading("Data"), note(data == null ? "The data is null." : "The data is empty."));
  const bytes = Uint8Array.from(atob(data), (character) => character.charCodeAt(0));
  const isCut = bytes.length < stat.data_length;
  const shown = html("pre", { id: "data", tabindex: 0 });
  try {
    // In a stream, a character that the limit has cut is not an error.
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut });
    text.split("\n").forEach((line, index) => shown.append(index ? "\n" : "", literal(line)));
  } catch {
    const pairs = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0"));
    shown.append(pairs.map((pair, index) => pair + (index % 16 === 15 ? "\n" : " ")).join(""));
  }
  const title = heading(`Data: ${number(stat.data_length)} bytes`);
  return card(title, shown, isCut ? note(`The first ${number(bytes.length)} bytes are shown.`) : "");
}

function metadata({ stat, acl }) {
  const time = (ms) => (ms ? new Date(ms).toLocaleString("sv") : "at the start");
  const letters = (bits) => [["c", 4], ["d", 8], ["r", 1], ["w", 2], ["a", 16]].map(([letter, bit]) => (bits & bit ? letter : "")).join("");
  const entries = acl.map(([scheme, id, bits]) => html("div", {}, literal(`${scheme}:${id}:${letters(bits)}`)));
  const fields = [
    ["Created", `${time(stat.ctime)}, zxid ${stat.czxid}`],
    ["Changed", `${time(stat.mtime)}, zxid ${stat.mzxid}`],
    ["Children changed", `zxid ${stat.pzxid}`],
    ["Versions", `data ${stat.version}, children ${stat.cversion}, ACL ${stat.aversion}`],
    ["Ephemeral owner", stat.ephemeral_owner === "0x0" ? "none" : stat.ephemeral_owner],
    ["ACL", html("div", {}, ...entries)],
  ];
  return card(heading("Metadata"), html("dl", { class: "fields" }, ...fields.map((it) => field(it))));
}

function refusal(error) {
  return html("p", { id: "refusal", class: "card", role: "status" }, sentence(error));
}

const views = new Map(Object.entries({ members, tree, sessions, watches }));
const viewName = () => (views.has(state().get("view")) ? state().get("view") : "members");

async function render() {
  const own = ++rendering;
  const name = viewName();
  for (const link of document.querySelectorAll("nav a")) link.ariaCurrent = link.hash === href({ view: name }) ? "page" : null;
  const content = await views.get(name)().catch((error) => [refusal(error)]);
  const view = $("view");
  // Equal members stay, and with them the selection.
  const isEqual = name === "members" && view.firstChild?.isEqualNode(content[0]);
  if (own !== rendering || isEqual) return;
  const hadFocus = view.contains(document.activeElement);
  view.replaceChildren(...content);
  if (hadFocus) view.focus({ preventScroll: true });
}

async function showFigures() {
  let problem = "";
  try {
    const [it, { myid, zxid }] = await Promise.all([command("monitor"), command("members")]);
    const title = it.server_state === "standalone" ? "Standalone server" : `Server ${myid}: ${it.server_state}`;
    document.title = $("headline").textContent = title;
    $("subline").textContent = `${it.version.split(",")[0]}, zxid ${zxid}`;
    const figures = [
      ["Nodes", number(it.znode_count)],
      ["Data", `${number(it.approximate_data_size / 1024)} KiB`],
      ["Sessions", number(it.global_sessions)],
      ["Connections", number(it.num_alive_connections)],
      ["Watches", number(it.watch_count)],
      ["Mean latency", `${number(it.avg_latency)} ms`],
    ];
    $("figures").replaceChildren(...figures.map((figure) => field(figure, { class: "card" })));
    if (it.disk_full) problem = "A disk is full, so the server refuses new data.";
  } catch (error) {
    document.title = $("headline").textContent = "Not serving";
    $("figures").replaceChildren();
    problem = sentence(error);
  }
  if ($("problem").textContent !== problem) $("problem").textContent = problem;
  $("problem").hidden = !problem;
}

/** Renews the figures and the members. The lists cost the server more, and are renewed on request. */
async function poll() {
  if (!document.hidden) await Promise.all([showFigures(), viewName() === "members" && render()]);
  setTimeout(poll, INTERVAL_MS);
}

function setLogin(user, header) {
  authorization = header;
  $("login").hidden = Boolean(header);
  $("logout").hidden = !header;
  $("logout").textContent = `Log out ${user}`;
  $(header ? "logout" : "user").focus();
  $("view").replaceChildren();
  render();
}

$("login").onsubmit = async (event) => {
  event.preventDefault();
  const bytes = new TextEncoder().encode(`${$("user").value}:${$("password").value}`);
  const header = (authorization = `Basic ${btoa(String.fromCharCode(...bytes))}`);
  const error = await command("node").then(() => null, (error) => error);
  if (error?.status === 401) {
    authorization = null;
    $("password").setCustomValidity(sentence(error));
    $("password").reportValidity();
  } else {
    $("password").value = "";
    setLogin($("user").value, header);
  }
};
$("login").oninput = () => $("password").setCustomValidity("");
$("logout").onclick = () => setLogin("", null);
$("refresh").onclick = render;
addEventListener("hashchange", render);
render();
poll();
