// Polls the server's status every two seconds, and shows its health at the head of the page.

import { showTimeline } from "./charts.js";
import { parseNodes, showCluster, worstOf } from "./cluster.js";
import { showTables } from "./tables.js";
import { advice, age, bytes, capital, clock, count, counted, element, fill, find, say, seconds } from "./text.js";

const EVERY_MS = 2000;
const PATIENCE_MS = 5000;
const ICON_COLOURS = { ok: "#2c9c5f", warning: "#e9a73a", critical: "#dc4438" };
const buttons = [...find("spans").children];

// The time span in the URL's fragment; null lets the page choose.
const chosenSpan = () => buttons.map((button) => Number(button.dataset.span)).find((span) => location.hash === `#${span}`) ?? null;

// The last status and when it came, by the browser's clock; the last timeline and the status that it came with.
let last = null;
let kept = null;

async function ask(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(PATIENCE_MS) });
  if (!answer.ok) throw new Error(answer.statusText);
  return answer.json();
}

// The timeline is larger than the status, so it is asked for only when it has something new.
async function timelineFor(status) {
  const chosen = chosenSpan();
  const isFresh = kept && kept.chosen === chosen && kept.status.marks === status.marks
    && kept.status.node.uptime_s <= status.node.uptime_s
    && Math.abs(status.now_s - kept.status.now_s) < Math.min(kept.timeline.step_s, 30);
  if (isFresh) return kept.timeline;
  let timeline = await ask(`timeline.json?span=${chosen ?? 3600}`);
  const isYoung = !timeline.points.some(([at]) => at < status.now_s - 900);
  if (chosen === null && isYoung) {
    // A new server's short history is stretched over the whole width.
    timeline = await ask("timeline.json?span=900");
    const first = Math.min(timeline.points[0]?.[0] ?? Infinity, timeline.marks[0]?.at_s ?? Infinity);
    timeline.span_s = Math.min(900, Math.max(120, 60 * Math.ceil((status.now_s - first + 5) / 60)));
  }
  kept = { timeline, status, chosen };
  return timeline;
}

// The tab shows the verdict too, for a reader who has several open.
function showVerdict(level, verdict, findings) {
  find("health").className = level;
  say("verdict", verdict);
  fill(find("findings"), ...findings);
  document.title = `${level === "ok" ? "" : `${verdict} · `}EagleDB ${find("name").textContent}`;
  const dot = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 2 2"><circle cx="1" cy="1" r=".8" fill="${ICON_COLOURS[level]}"/></svg>`;
  const icon = `data:image/svg+xml,${encodeURIComponent(dot)}`;
  if (find("icon").href !== icon) find("icon").href = icon;
}

const finding = (level, words, since, now) =>
  element("li", level, element("span", "sign"), element("p", "", ...words), element("time", "", `for ${age(now - since)}, since ${clock(since, now)}`));

// How long all has been well, as far as the timeline tells.
function wellFor(timeline, now) {
  const news = timeline.marks.findLast((mark) => ["good", "warning", "critical"].includes(mark.tone));
  return news?.tone === "good" ? `for ${age(now - news.at_s)}, since ${clock(news.at_s, now)}` : "";
}

function showHealth({ level, ready, findings, now_s, node }, timeline) {
  const overview = node?.cluster?.overview;
  const worst = worstOf([level, ...(overview?.findings ?? []).map((found) => found.level)]);
  const words = (found) => [element("b", "", `${capital(found.summary)}. `), found.detail, advice(found.advice)];
  // The findings that make the cluster worse than this node.
  const elsewhere = worst === level ? [] : overview.findings.filter((found) => found.level === worst).slice(0, 3).map((found) =>
    element("li", worst, element("span", "sign"), element("p", "", ...words(found)), element("time", "", `at ${found.nodes[0]}`)));
  say("well-for", worst === "ok" ? wellFor(timeline, now_s) : "");
  const verdict = { ok: "All well", warning: "Warning", critical: "Critical" }[worst] + (worst === level ? "" : " in the cluster");
  showVerdict(worst, ready ? verdict : `${verdict}: not ready for clients`,
    [...elsewhere, ...findings.map((found) => finding(found.level, words(found), found.since_s || now_s, now_s))]);
  fill(find("losses"), ...(overview?.losses ?? node?.losses ?? []).map((line) => element("li", "", line)));
}

function showGone() {
  document.body.classList.add("gone");
  say("well-for", "");
  const words = ["The figures are from its last answer. The page keeps asking."];
  const now = last && last.status.now_s + (Date.now() - last.atMs) / 1000;
  showVerdict("critical", "No answer from the server", last ? [finding("critical", words, last.status.now_s, now)] : []);
}

function onDisk({ cold, waits_per_s, wait }) {
  const reads = waits_per_s > 0 ? `, ${count(waits_per_s)} reads a second of ${seconds(wait)} each` : "";
  return `${bytes(cold)} only on disk${reads}`;
}

function showHead({ node, version, now_s }, nodes) {
  const me = nodes.find((other) => other.isMe && !other.address.startsWith("node "));
  find("name").textContent = me?.address ?? (node.port ? `${location.hostname}:${node.port}` : location.hostname);
  // The time is null if the mode is off, and 0 before the first report.
  const instant = (at_s, some, none) => (at_s === null ? [] : [at_s ? `${some} ${age(Math.max(0, now_s - at_s))} ago` : none]);
  const facts = [
    node.primary ? `Replica of ${node.primary}` : "Primary",
    counted(node.keys, "key"),
    ...(node.hit_ratio === null ? [] : [`${(100 * node.hit_ratio).toFixed(1)} % hits`]),
    ...(node.saved_bytes ? [`${bytes(node.saved_bytes)} saved by compression`] : []),
    ...(node.disk ? [onDisk(node.disk)] : []),
    `up ${age(node.uptime_s)}`,
    node.snapshot_at_s === null ? "no snapshot" : `snapshot ${age(now_s - node.snapshot_at_s)} ago`,
    ...instant(node.archived_at_s, "restorable up to", "nothing archived yet"),
    ...instant(node.standby_at_s, "standby as of", "standby without a follower"),
    `version ${version}`,
  ];
  fill(find("facts"), ...facts.map((fact) => element("li", "", fact)));
}

function show(status, timeline) {
  // A server that is opening its pool has no figures yet. The earlier figures stay dimmed.
  document.body.classList.toggle("gone", !status.node);
  if (status.node) {
    const nodes = status.node.cluster ? parseNodes(status.node.cluster) : [];
    find("main").hidden = false;
    for (const button of buttons) button.setAttribute("aria-pressed", Number(button.dataset.span) === timeline.span_s);
    showHead(status, nodes);
    showTimeline(timeline, status);
    showCluster(nodes, status);
    showTables(status);
  }
  showHealth(status, timeline);
}

let timer = null;
let looks = 0;

// Polls the server once. If polls overlap, only the newest is shown.
async function look() {
  clearTimeout(timer);
  const number = ++looks;
  let answer = null;
  try {
    const status = await ask("status.json");
    answer = { status, timeline: status.node && (await timelineFor(status)), atMs: Date.now() };
  } catch {
    // The failure is shown below, by `showGone`.
  }
  if (number !== looks) return;
  timer = setTimeout(look, document.hidden ? 10 * EVERY_MS : EVERY_MS);
  if (!answer) return showGone();
  last = answer;
  show(answer.status, answer.timeline);
}

for (const button of buttons) button.addEventListener("click", () => location.replace(`#${button.dataset.span}`));
addEventListener("hashchange", look);
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  // A phone stops the page while it sleeps.
  if (last && Date.now() - last.atMs > 15 * EVERY_MS) document.body.classList.add("gone");
  look();
});
find("zone").textContent = `Times are in ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`;
look();
