// What is shown of a race: a bar for each contestant, the drawings, and at the end the result.
//
// Decides when things are drawn anew (at most four times a second), what a screen reader hears while the bars move (quarters,
// not every batch), and that nothing empty or old is shown: drawings appear with the first figures and go when there are none.
import { formatDifference } from '../tools/doctor/runner/snapshot.js';
import { drawChart } from './chart.js';
import { count, failure, many, NAMES, seconds, weight, WHO } from './words.js';
import { drawWaterfall, KINDS } from './waterfall.js';

/** ms between two drawings, and between two looks at the clock. */
const REDRAW_EVERY = 250,
  TICK = 100;
const SHOWN_DIFFERENCES = 10;

/** @typedef {import('./words.js').Who} Who */
/** @typedef {{line: import('./chart.js').Line, requests: import('./meter.js').Request[], ms: number, outcome?: import('./race.js').Outcome, quarter: number, isDropped?: boolean}} Seen */

/** @type {any} */
const byId = (/** @type {string} */ id) => document.getElementById(id);

export class Stage {
  seen = nothing();
  #total = 0;
  /** @type {ReturnType<typeof setInterval> | undefined} */
  #ticking;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #drawing;

  constructor() {
    new ResizeObserver(() => this.#draw()).observe(byId('stage'));
  }

  /** @param {string} text heard, too */
  say(text) {
    if (byId('status').textContent !== text) byId('status').textContent = text;
  }

  /** Takes away all that an earlier run has left. */
  clear() {
    clearInterval(this.#ticking);
    this.seen = nothing();
    for (const who of WHO) this.#track(who, '', '');
    byId('result').hidden = true;
    this.#draw();
  }

  /** @param {number} total documents */
  expect(total) {
    this.#total = total;
    for (const who of WHO) this.#track(who, '', 'waiting');
  }

  /** @param {Who} who */
  started(who) {
    this.say(`${NAMES[who]} is syncing.`);
    this.#track(who, '0.0 s', 'connecting');
    const start = performance.now();
    this.#ticking = setInterval(() => {
      this.seen[who].ms = performance.now() - start;
      this.#track(who, `${(this.seen[who].ms / 1000).toFixed(1)} s`);
    }, TICK);
    // On a phone it is below the form.
    byId('race').scrollIntoView({ block: 'nearest' });
  }

  /** @param {Who} who @param {{docs: number, ms: number, received: number}} progress */
  progress(who, { docs, ms, received }) {
    const seen = this.seen[who];
    const last = seen.line[seen.line.length - 1];
    if (last && last[1] > docs) return; // of the two events that tell, the other was ahead
    seen.line.push([ms, docs]);
    this.#track(who, undefined, figures(docs, seen.requests.length, received));
    const quarter = Math.floor(this.#share(who) * 4);
    if (quarter > seen.quarter) {
      seen.quarter = quarter;
      this.say(`${NAMES[who]}: ${quarter * 25}% after ${seconds(ms)}.`);
    }
    this.#drawSoon();
  }

  /** @param {Who} who @param {import('./meter.js').Request[]} requests */
  requests(who, requests) {
    if (this.seen[who].isDropped) return; // the browser lists them late
    this.seen[who].requests.push(...requests);
    this.#drawSoon();
  }

  /** @param {Who} who @param {import('./race.js').Outcome} outcome */
  synced(who, outcome) {
    Object.assign(this.seen[who], { outcome, ms: outcome.ms });
    this.#finished(who);
    this.say(`${NAMES[who]} finished after ${seconds(outcome.ms)}.`);
    this.#draw();
  }

  /** @param {Who} who @param {import('./contestant.js').Failure} why */
  failed(who, why) {
    this.#drop(who, 'failed', failure(why));
    this.say(`${NAMES[who]} failed: ${failure(why)}.`);
    this.#draw();
  }

  /** @param {Who} who @param {number} read */
  comparing(who, read) {
    byId(who).querySelector('.figures').textContent = `comparing: ${count(read)} documents read`;
  }

  cancelled() {
    for (const who of WHO) if (!this.seen[who].outcome) this.#drop(who, '', 'cancelled');
    this.#draw();
  }

  /**
   * @param {import('./race.js').Comparison | undefined} comparison
   * @param {{preflights?: Record<Who, number>, changed?: boolean, fails: boolean}} more `fails`: one request of each did
   */
  result(comparison, { preflights, changed, fails }) {
    const {
      builtin: { outcome: builtin },
      tuned: { outcome: tuned },
      plugin: { outcome: plugin },
    } = this.seen;
    if (!builtin || !plugin) return;
    for (const who of WHO) if (this.seen[who].outcome) this.#finished(who);
    byId('result').hidden = false;
    byId('verdict').replaceChildren(
      ...(fails
        ? missing(plugin.docs - builtin.docs)
        : verdict({ builtin: builtin.ms, tuned: tuned?.ms, plugin: plugin.ms }, comparison)),
    );
    byId('verdict').classList.toggle('bad', !fails && Boolean(comparison?.differences.length));
    byId('aside').hidden = !plugin.withoutEngine;
    byId('aside').textContent = plugin.withoutEngine === null ? '' : aside(plugin.withoutEngine);
    const each = (/** @type {(outcome: import('./race.js').Outcome, who: Who) => string} */ cell) =>
      WHO.map((who) => {
        const { outcome } = this.seen[who];
        return outcome ? cell(outcome, who) : 'failed';
      });
    rows(byId('figures').tBodies[0], [
      ['Time', ...each(({ ms }) => seconds(ms))],
      [
        '200 recent documents after',
        ...each(({ recent }) => (recent === null ? 'missing' : seconds(recent))),
      ],
      ['Documents', ...each(({ docs }) => count(docs))],
      ['Documents per second', ...each(({ docs, ms }) => count(Math.round((docs / ms) * 1000)))],
      ['Requests', ...each(({ requests }) => count(requests))],
      ...(preflights ? [['Preflights', ...each((_, who) => count(preflights[who]))]] : []),
      ['Received', ...each(({ received }) => weight(received))],
      ...(builtin.failures || plugin.failures
        ? [['Refused by this browser', ...each(({ failures }) => count(failures))]]
        : []),
      ['Same database', same(comparison)],
    ]);
    byId('differences').replaceChildren(
      ...list(fails ? [] : (comparison?.differences ?? []), changed),
    );
    this.#draw();
    byId('result').focus({ preventScroll: true });
    byId('result').scrollIntoView({ block: 'nearest' });
  }

  #drawSoon() {
    this.#drawing ||= setTimeout(() => this.#draw(), REDRAW_EVERY);
  }

  #draw() {
    clearTimeout(this.#drawing);
    this.#drawing = undefined;
    const { seen } = this;
    byId('over-time').hidden = WHO.every((who) => !seen[who].line.some(([, docs]) => docs > 0));
    byId('requests').hidden = WHO.every((who) => !seen[who].requests.length);
    const ends = WHO.flatMap((who) => [
      ...seen[who].line.map(([ms]) => ms),
      ...seen[who].requests.map(({ end }) => end),
    ]);
    const done = new Set(WHO.filter((who) => seen[who].outcome));
    // While they run, axes that are stretched by every answer would be a restless sight.
    const ms = ends.reduce((a, b) => Math.max(a, b), done.size < WHO.length ? 1000 : 1);
    const docs = WHO.reduce(
      (most, who) => Math.max(most, seen[who].line.at(-1)?.[1] ?? 0),
      this.#total,
    );
    drawChart(
      byId('chart'),
      { builtin: seen.builtin.line, tuned: seen.tuned.line, plugin: seen.plugin.line },
      { ms, docs },
      done,
      (who) => seen[who].outcome?.recent,
    );
    for (const who of WHO) {
      const place = byId(`waterfall-${who}`);
      place.hidden = place.previousElementSibling.hidden = !seen[who].requests.length;
      drawWaterfall(place, seen[who].requests, ms);
    }
    rows(
      byId('kinds').tBodies[0],
      Object.entries(KINDS).map(([kind, title]) => {
        const swatch = Object.assign(document.createElement('span'), {
          className: `swatch ${kind}`,
        });
        const counts = WHO.map(
          (who) => seen[who].requests.filter((request) => request.kind === kind).length,
        );
        // None of its own, where others needed some: they came in the answers that brought the documents.
        const isInside = (/** @type {number} */ n, /** @type {Who} */ who) =>
          kind === 'attachments' && !n && seen[who].outcome && counts.some(Boolean);
        const cell = (/** @type {number} */ n, /** @type {Who} */ who) =>
          isInside(n, who) ? 'with the documents' : seen[who].requests.length ? count(n) : '';
        return [[swatch, title], ...counts.map((n, i) => cell(n, WHO[i]))];
      }),
    );
  }

  /** Of the documents that are expected. The server counts them without the conflicts: more may come. @param {Who} who */
  #share(who) {
    const docs = this.seen[who].line.at(-1)?.[1] ?? 0;
    return this.#total ? Math.min(0.99, docs / this.#total) : 0;
  }

  /** @param {Who} who */
  #finished(who) {
    clearInterval(this.#ticking);
    const { ms, docs, requests, received } = /** @type {import('./race.js').Outcome} */ (
      this.seen[who].outcome
    );
    this.#track(who, seconds(ms), figures(docs, requests, received));
  }

  /** Its half-way figures are no result. @param {Who} who @param {string} clock @param {string} text */
  #drop(who, clock, text) {
    clearInterval(this.#ticking);
    this.seen[who] = { ...nothing()[who], isDropped: true };
    this.#track(who, clock, text);
  }

  /** @param {Who} who @param {string} [clock] @param {string} [text] */
  #track(who, clock, text) {
    if (clock !== undefined) byId(who).querySelector('.clock').textContent = clock;
    if (text !== undefined) byId(who).querySelector('.figures').textContent = text;
    this.#bar(who);
  }

  /** How many documents came; full at the end, which is then said as a word. @param {Who} who */
  #bar(who) {
    const bar = byId(who).querySelector('progress');
    const isDone = Boolean(this.seen[who].outcome);
    bar.value = isDone ? 1 : this.#share(who);
    bar.ariaValueText = isDone ? 'done' : null;
  }
}

/** @param {number} docs @param {number} requests @param {number} received */
const figures = (docs, requests, received) =>
  `${many(docs, 'document')}, ${many(requests, 'request')}, ${weight(received)}`;

/** @returns {Record<Who, Seen>} */
function nothing() {
  const one = () => ({ line: [], requests: [], ms: 0, quarter: 0 });
  return { builtin: one(), tuned: one(), plugin: one() };
}

/** @param {{builtin: number, tuned?: number, plugin: number}} ms @param {import('./race.js').Comparison} [comparison] @returns {(Node | string)[]} */
function verdict({ builtin, tuned, plugin }, comparison) {
  if (comparison?.differences.length) return ['The databases are not the same.'];
  const times = (/** @type {number} */ factor) => `${factor.toFixed(factor < 9.95 ? 1 : 0)}×`;
  const big = Object.assign(document.createElement('b'), { textContent: times(builtin / plugin) });
  const also = tuned ? `, and ${times(tuned / plugin)} as fast as with a batch_size of 1000` : '';
  return [
    big,
    `as fast as PouchDB${also}. ${comparison ? 'The databases are equal.' : 'They were not compared.'}`,
  ];
}

/** @param {number} docs that PouchDB did not get @returns {(Node | string)[]} */
function missing(docs) {
  if (docs <= 0) return ['One request failed. PouchDB got all documents this time.'];
  const big = Object.assign(document.createElement('b'), { textContent: count(docs) });
  return [
    big,
    'documents are missing with PouchDB alone, because one request failed. A second sync did not fetch them either. With the plugin, all arrived.',
  ];
}

/** @param {import('./race.js').Comparison} [comparison] */
function same(comparison) {
  if (!comparison) return 'not compared';
  const { differences, documents, leaves } = comparison;
  if (differences.length) return `No: ${many(differences.length, 'difference')}`;
  return `Yes, equal: ${many(documents, 'document')}, ${many(leaves, 'leaf revision')}`;
}

/** @param {string} why */
function aside(why) {
  return why === 'wasm'
    ? "The plugin ran without its engine, which is slower: the Content-Security-Policy of this page blocks WebAssembly. Add 'wasm-unsafe-eval' to script-src."
    : `The plugin ran without its engine, which is slower: ${why}`;
}

/** @param {import('../tools/doctor/runner/snapshot.js').Difference[]} differences @param {boolean} [changed] */
function list(differences, changed) {
  if (!differences.length) return [];
  const lines = differences.slice(0, SHOWN_DIFFERENCES).map(formatDifference);
  if (differences.length > lines.length)
    lines.push(`and ${count(differences.length - lines.length)} more`);
  if (differences.every(({ kind, isLosingLeaf }) => kind === 'attachments' && isLosingLeaf))
    lines.push('PouchDB is known to store the winner’s attachments with a losing revision.');
  if (changed) lines.push('The database changed in the meantime, which may explain differences.');
  const made = document.createElement('ul');
  made.append(
    ...lines.map((text) => Object.assign(document.createElement('li'), { textContent: text })),
  );
  return [made];
}

/** @param {HTMLTableSectionElement} body @param {any[][]} cells a single one beside the head reaches over all columns */
function rows(body, cells) {
  body.replaceChildren(
    ...cells.map(([head, ...rest]) => {
      const row = document.createElement('tr');
      const title = document.createElement('th');
      title.scope = 'row';
      title.append(...[head].flat());
      row.append(
        title,
        ...rest.map((text) => {
          const cell = Object.assign(document.createElement('td'), { textContent: text });
          if (rest.length === 1) cell.colSpan = WHO.length;
          return cell;
        }),
      );
      return row;
    }),
  );
}
