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
    getSelection().selectAllChildren(code); // pages without TLS have no clipboard
  }
});

// patch makes the children of a node equal to those of another. Nodes that stay keep focus, selection and scroll position.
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
  let events, timer, paused = false, heard = new Date();

  // A page that is out of date says so: in an incident an old "all is well" misleads.
  function say(problem) {
    if (!problem) heard = new Date();
    stale.hidden = !problem;
    stale.textContent = problem ? `${problem} This page shows the state of ${heard.toISOString().slice(11, 19)} UTC.` : "";
    live.classList.toggle("old", Boolean(problem));
  }

  function later(wait, problem) {
    clearTimeout(timer);
    timer = setTimeout(() => {
      if (problem) say(problem);
      connect();
    }, wait);
  }

  // A hidden page holds no connection, and costs the broker nothing.
  function connect() {
    clearTimeout(timer);
    events?.close();
    if (paused || document.hidden) return;
    events = new EventSource(live.dataset.events);
    const expect = () => later(longestSilence, "The broker does not answer.");
    const on = (name, f) => events.addEventListener(name, (event) => (expect(), f(JSON.parse(event.data))));
    expect();
    on("same", () => say(""));
    on("problem", say);
    on("login", () => location.reload());
    on("page", (html) => {
      const next = document.createElement("template");
      next.innerHTML = html; // the broker's templates have escaped it
      patch(live, next.content);
      say("");
    });
    events.onerror = () => {
      const refused = events.readyState === EventSource.CLOSED;
      events.close();
      say(refused ? "The broker sends no updates; load the page again." : "The broker does not answer; try the console of another one.");
      later(refused ? 15_000 : 3000);
    };
  }

  pause.hidden = false;
  pause.onclick = () => {
    paused = !paused;
    pause.textContent = paused ? "Resume updates" : "Pause updates";
    if (paused) say("Updates are paused.");
    connect();
  };
  document.addEventListener("visibilitychange", connect);
  addEventListener("pagehide", () => events?.close());
  addEventListener("pageshow", connect);
}

const live = document.querySelector("[data-events]");
if (live) follow(live);
