// Every page works without this script. It keeps live pages up to date, and copies commands.
"use strict";

document.documentElement.classList.add("script");

document.addEventListener("click", async (event) => {
  const button = event.target.closest(".copy");
  if (!button) return;
  const code = button.previousElementSibling;
  try {
    await navigator.clipboard.writeText(code.textContent);
    button.textContent = "Copied";
    setTimeout(() => (button.textContent = "Copy"), 1500);
  } catch {
    getSelection().selectAllChildren(code); // the clipboard API needs TLS
  }
});

// A preview is the response to a POST. Replacing its entry in the history lets Back show the form, instead of the
// browser's question whether to send it again.
if (location.pathname.includes("/console/do/")) history.replaceState(null, "", location.href);

// An offset or time overrides "the newest" and "the oldest", so choosing one of these clears it.
document.addEventListener("change", ({ target }) => {
  const at = target.name === "from" && target.form?.elements.namedItem("at");
  if (at && ["newest", "oldest"].includes(target.value)) at.value = "";
});

// The list of the manual's pages is taller than the window, so it scrolls to the current page.
const currentPage = document.querySelector(".beside [aria-current]");
if (currentPage) currentPage.closest("nav").scrollTop = currentPage.offsetTop - innerHeight / 2;

// patch makes the children of a node equal to those of another.
// Reused nodes keep their focus, selection and scroll position.
function patch(node, wanted) {
  const children = [...wanted.childNodes];
  children.forEach((want, i) => {
    const have = node.childNodes[i];
    if (!have) {
      node.append(want);
    } else if (have.nodeName !== want.nodeName) {
      have.replaceWith(want);
    } else if (have.nodeType !== Node.ELEMENT_NODE) {
      if (have.nodeValue !== want.nodeValue) have.nodeValue = want.nodeValue;
    } else {
      for (const name of have.getAttributeNames()) if (!want.hasAttribute(name)) have.removeAttribute(name);
      for (const { name, value } of want.attributes) if (have.getAttribute(name) !== value) have.setAttribute(name, value);
      patch(have, want);
    }
  });
  while (node.childNodes.length > children.length) node.lastChild.remove();
}

function follow(live) {
  const stale = document.getElementById("stale");
  const pause = document.getElementById("pause");
  const longestSilence = 60_000;
  let events, timer, paused = false, lastUpdate = new Date();

  // showProblem marks the page as stale, because an outdated "all is well" is misleading during an incident.
  function showProblem(problem) {
    if (!problem) lastUpdate = new Date();
    stale.hidden = !problem;
    stale.textContent = problem ? `${problem} This page shows the state of ${lastUpdate.toISOString().slice(11, 19)} UTC.` : "";
    live.classList.toggle("old", Boolean(problem));
  }

  function reconnectAfter(wait, problem) {
    clearTimeout(timer);
    timer = setTimeout(() => {
      if (problem) showProblem(problem);
      connect();
    }, wait);
  }

  // A hidden page keeps no connection open, so it causes no load on the broker.
  function connect() {
    clearTimeout(timer);
    events?.close();
    if (paused || document.hidden) return;
    events = new EventSource(live.dataset.events);
    const expect = () => reconnectAfter(longestSilence, "The broker does not answer.");
    const on = (name, f) => events.addEventListener(name, (event) => (expect(), f(JSON.parse(event.data))));
    expect();
    on("same", () => showProblem(""));
    on("problem", showProblem);
    on("login", () => location.reload());
    on("page", (html) => {
      const next = document.createElement("template");
      next.innerHTML = html; // the broker's templates have escaped it
      patch(live, next.content);
      showProblem("");
    });
    events.onerror = () => {
      const refused = events.readyState === EventSource.CLOSED;
      events.close();
      showProblem(refused ? "The broker sends no updates; load the page again." : "The broker does not answer; try the console of another one.");
      reconnectAfter(refused ? 15_000 : 3000);
    };
  }

  pause.hidden = false;
  pause.onclick = () => {
    paused = !paused;
    pause.textContent = paused ? "Resume updates" : "Pause updates";
    if (paused) showProblem("Updates are paused.");
    connect();
  };
  document.addEventListener("visibilitychange", connect);
  addEventListener("pagehide", () => events?.close());
  addEventListener("pageshow", connect);
}

const live = document.querySelector("[data-events]");
if (live) follow(live);
