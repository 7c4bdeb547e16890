// Keeps a page up to date, and shows live data. A page holds no connection between two refreshes, because a browser has
// only six for each server.
"use strict";
(() => {
  const REFRESH_MS = 5000;
  // A page waits up to 3 s for a member that does not answer. After this time, its own member is late.
  const LATE_MS = 5000;
  const TIMEOUT_MS = 60_000;

  const main = document.querySelector("main");
  const clock = (time) => new Date(time).toLocaleTimeString([], { hour12: false });

  // The address grows with a long list.
  let address = location.href;
  let shownAt = Date.now(), askedAt = null, failure = null, heldSince = null, timer;

  function tellState() {
    const isLate = askedAt !== null && Date.now() - askedAt > LATE_MS;
    const isOld = Date.now() - shownAt > REFRESH_MS + LATE_MS + 1000;
    const reason = failure ?? (isLate ? "the agent does not answer" : isOld ? "the page is being loaded" : null);
    const text = reason ? `not current since ${clock(shownAt)}: ${reason}`
      : heldSince ? `live, but the selected text is of ${clock(heldSince)}` : "live";
    const live = document.getElementById("live");
    if (live.textContent !== text) live.textContent = text;
    document.body.classList.toggle("stale", reason !== null);
  }

  async function refresh() {
    clearTimeout(timer);
    if (askedAt !== null || document.hidden) return;
    askedAt = Date.now();
    const asked = address;
    try {
      const answer = await fetch(asked, { headers: { accept: "text/html" }, signal: AbortSignal.timeout(TIMEOUT_MS) });
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      // The error page of a proxy is no page of the agent.
      if (page.getElementById("live") && page.querySelector("main")) {
        heldSince = update(main, page.querySelector("main")) ? heldSince ?? shownAt : null;
        [shownAt, failure] = [Date.now(), null];
        enhance();
      } else {
        failure = `the answer has the status ${answer.status}`;
      }
    } catch {
      failure = "the agent does not answer";
    }
    askedAt = null;
    timer = setTimeout(refresh, asked === address ? REFRESH_MS : 0);
    tellState();
  }

  // Changes only the nodes that differ, so the others keep their focus, scrolling, typed text and open state. Returns
  // true if it has left a selected text as it was.
  function update(root, wanted) {
    const selection = getSelection();
    const range = selection.isCollapsed ? null : selection.getRangeAt(0);
    let isHeld = false;

    const identity = (node) => node.nodeType !== Node.ELEMENT_NODE ? node.nodeName : JSON.stringify([
      node.nodeName, node.id, node.dataset.key, node.getAttribute("class"), node.role === "region" && node.ariaLabel,
    ]);
    const isInUse = (node) => node.contains(document.activeElement) || range?.intersectsNode(node);

    function updateNode(node, model) {
      if (node.nodeType !== Node.ELEMENT_NODE) {
        if (node.data === model.data) return;
        if (range?.intersectsNode(node)) isHeld = true; else node.data = model.data;
        return;
      }
      if (node.hasAttribute("data-scripted") || node.isEqualNode(model)) return;
      for (const name of node.getAttributeNames()) {
        if (name !== "open" && !model.hasAttribute(name)) node.removeAttribute(name);
      }
      for (const { name, value } of model.attributes) {
        if (node.getAttribute(name) !== value) node.setAttribute(name, value);
      }
      updateChildren(node, model);
    }

    function updateChildren(parent, model) {
      const unused = new Map();
      for (const child of [...parent.childNodes].reverse()) {
        const key = identity(child);
        (unused.get(key) ?? unused.set(key, []).get(key)).push(child);
      }
      const children = [...model.childNodes].map((child) => {
        const old = unused.get(identity(child))?.pop();
        if (old) updateNode(old, child);
        return old ?? child;
      });
      for (const child of [...unused.values()].flat()) child.remove();
      // A node that moves loses its focus and its selection, so the others move around it.
      let next = parent.firstChild;
      for (const child of children) {
        const stays = child === next || child.parentNode === parent && next !== null && isInUse(child)
          && next.compareDocumentPosition(child) & Node.DOCUMENT_POSITION_FOLLOWING;
        if (stays) next = child.nextSibling; else parent.insertBefore(child, next);
      }
    }

    updateChildren(root, wanted);
    return isHeld;
  }

  // A long list grows when its end comes into sight.
  const listEnd = new IntersectionObserver((entries) => {
    const more = entries.find((entry) => entry.isIntersecting)?.target;
    if (!more || more.href === address) return;
    address = more.href;
    refresh();
  }, { rootMargin: "600px" });

  let tailForm = null, stopTail = null;
  function enhance() {
    listEnd.disconnect();
    const more = document.getElementById("more"), form = document.getElementById("tail");
    if (more) listEnd.observe(more);
    if (form === tailForm) return;
    stopTail?.();
    [tailForm, stopTail] = [form, form && tail(form, document.getElementById("seen"), document.getElementById("items"))];
  }

  // Shows what comes into a component, the newest first. Returns a function that ends this.
  function tail(form, seen, items) {
    // The most rows that match the search, and the most others.
    const ROWS_MAX = 500;
    // Each stream takes a connection. The tabs tell each other of theirs, and the oldest gives way.
    const STREAMS_MAX = 3;
    const { share, part, pause, clear } = form.elements, source = form.dataset.source;
    const tabs = new BroadcastChannel("live debugging"), me = Math.random(), newer = new Set();
    let stream = null, count = 0, leftOut = 0, isPaused = false, end = null, rows = { shown: [], hidden: [] };

    function tell() {
      const parts = [`${count} received`, leftOut && `${leftOut} too fast to be shown`, isPaused && "paused"];
      const text = parts.filter(Boolean).join(", ") + (end ? `; ${end}` : "");
      if (seen.textContent !== text) seen.textContent = text;
      const action = isPaused || !stream ? "Continue" : "Pause";
      if (pause.textContent !== action) pause.textContent = action;
    }

    function file(row) {
      row.hidden = !row.textContent.includes(part.value);
      const list = row.hidden ? rows.hidden : rows.shown;
      list.push(row);
      if (list.length > ROWS_MAX) list.shift().remove();
    }

    function add({ time_ms, labels, after, after_text, after_time_ms, dropped_by, drop_reason, text }) {
      const row = document.createElement("li"), head = document.createElement("span");
      const time = time_ms === undefined ? "" : `${new Date(time_ms).toISOString()}  `;
      head.className = "faint";
      head.textContent = `${time}${labels}${after === undefined || after === labels ? "" : ` => ${after}`}\n`;
      row.append(head, text);
      if (after_text !== undefined) row.append(`\n=> ${after_text}`);
      if (after_time_ms !== undefined) row.append(`\n=> time ${new Date(after_time_ms).toISOString()}`);
      if (dropped_by !== undefined) {
        const drop = row.appendChild(document.createElement("span"));
        drop.className = "bad";
        drop.textContent = `${text && "\n"}=> dropped by ${dropped_by}${drop_reason ? `, reason ${drop_reason}` : ""}`;
      }
      items.prepend(row);
      file(row);
    }

    function stop(reason) {
      stream?.close();
      [stream, end] = [null, `stopped at ${clock(Date.now())}: ${reason}`];
      tabs.postMessage({ tab: me, isOpen: false });
      tell();
    }

    function open() {
      stream?.close();
      const mine = stream = new EventSource(`${source}?sampleProb=${share.value}`);
      [count, leftOut, end] = [0, 0, null];
      newer.clear();
      tabs.postMessage({ tab: me, isOpen: true });
      tell();
      mine.addEventListener("open", () => { end = null; });
      mine.addEventListener("item", ({ data }) => { count += 1; if (!isPaused) add(JSON.parse(data)); });
      mine.addEventListener("left_out", ({ data }) => { leftOut = JSON.parse(data).items; });
      mine.addEventListener("end", ({ data }) => stop(JSON.parse(data).reason));
      mine.addEventListener("error", async () => {
        end ??= `no connection since ${clock(Date.now())}`;
        if (mine.readyState !== EventSource.CLOSED) return;
        // The agent has refused the stream, and its answer says why.
        const answer = await fetch(source, { signal: AbortSignal.timeout(2000) }).catch(() => null);
        const reason = answer && !answer.ok ? await answer.text() : "the connection is lost";
        if (stream === mine) stop(reason);
      });
    }

    tabs.addEventListener("message", ({ data: { tab, isOpen } }) => {
      if (isOpen) newer.add(tab); else newer.delete(tab);
      if (stream && newer.size >= STREAMS_MAX) stop(`${STREAMS_MAX} newer tabs show live data`);
    });
    addEventListener("pagehide", () => stop("the page was left"));
    form.addEventListener("submit", (event) => event.preventDefault());
    share.addEventListener("change", open);
    part.addEventListener("input", () => {
      rows = { shown: [], hidden: [] };
      [...items.children].reverse().forEach(file);
    });
    clear.addEventListener("click", () => { rows = { shown: [], hidden: [] }; items.replaceChildren(); });
    pause.addEventListener("click", () => {
      isPaused = stream !== null && !isPaused;
      if (stream) tell(); else open();
    });
    const telling = setInterval(tell, 500);
    open();
    return () => { clearInterval(telling); stop("the component is gone"); };
  }

  document.addEventListener("visibilitychange", () => { refresh(); tellState(); });
  setInterval(tellState, 1000);
  timer = setTimeout(refresh, REFRESH_MS);
  tellState();
  enhance();
})();
