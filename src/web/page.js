// The status page's script. mod.rs appends it to page.html.
'use strict';
// Names and texts come from the cluster and from handlers. They only ever become text nodes.
const $ = id => document.getElementById(id);
const make = (tag, name, ...content) => {
  const element = document.createElement(tag);
  if (name) element.className = name;
  element.append(...content.filter(it => it !== null && it !== undefined && it !== ''));
  return element;
};
// Screen readers speak what has changed, and a selection survives what has not. So those parts omit "(5 s ago)".
const lasting = value => JSON.stringify(value).replace(/ ?\((in )?\d+ \w+( ago)?\)/g, '');
const update = (element, value, build) => {
  const key = lasting(value);
  if (element.dataset.shown === key) return;
  element.dataset.shown = key;
  element.replaceChildren(...build());
};
const say = (id, text) => { if ($(id).textContent !== text) $(id).textContent = text; };
const ask = async path => {
  const answer = await fetch(path, { signal: AbortSignal.timeout(10000) });
  if (!answer.ok) throw new Error(answer.statusText);
  return answer;
};
// The daemon's texts have commands in backticks.
const with_code = text => text.split(/`([^`]+)`/).map((part, index) => index % 2 ? make('code', '', part) : part);
const plural = (count, what) => count === 1 ? `1 ${what}` : `${count} ${what}s`;

function server(it) {
  const tone = it.place === 'standby' || it.state === 'left' && !it.is_well ? '' : it.is_well ? 'good' : it.is_planned ? 'planned' : it.is_healthy ? 'wait' : 'bad';
  return make('li', `server ${tone}`, make('span', 'tag', it.label), make('strong', '', it.member),
    make('span', 'soft where', it.publish.join(' ')), it.words ? make('span', 'why', it.words) : null);
}

// A part that is behind a click. It is built when it opens, and stays open across updates.
const FEW = 5, MANY = 10, opened = new Map();
function folded(key, title, build, is_open = false) {
  const heading = make('summary', '', title), details = make('details', '', heading);
  const fill = () => { if (details.open && details.children.length === 1) details.append(...build()); };
  details.open = opened.get(key) ?? is_open;
  fill();
  details.addEventListener('toggle', () => { opened.set(key, details.open); fill(); });
  return details;
}

// The first items of a list, and the others behind a click.
const shortened = (key, items, count, what, build) => [make('ul', '', ...items.slice(0, count).map(build)),
  items.length > count ? folded(key, `${items.length - count} ${what}`, () => [make('ul', '', ...items.slice(count).map(build))]) : ''];

// Of many servers or applications, the healthy ones are behind a click.
const is_replica = server => server.is_well && !server.is_healthy;
function application(it, _, all) {
  const fold = Math.max(it.servers.length, all.length) > FEW && !it.servers.some(is_replica) ? it.servers.filter(server => server.is_well) : [];
  const tone = { protected: 'good', unprotected: 'wait' }[it.protection?.state] ?? '';
  const section = make('section', '', make('h2', '', it.heading), it.protection && make('p', `protection ${tone}`, it.protection.text),
    make('ul', '', ...it.servers.filter(server => !fold.includes(server)).map(server)));
  if (fold.length) {
    const others = fold.length < it.servers.length ? `${plural(fold.length, 'other')} ${fold.length > 1 ? 'are' : 'is'} healthy` : `all ${fold.length} are healthy`;
    section.append(folded(`servers ${it.name}`, others, () => [make('ul', '', ...fold.map(server))]));
  }
  section.append(...[...it.notes, it.drill].filter(Boolean).map(note => make('p', 'soft', ...with_code(note))));
  section.setAttribute('aria-label', it.name);
  return section;
}

function applications(apps) {
  if (!apps.length) return [make('p', '', 'No server has an application yet.')];
  const well = apps.length > FEW ? apps.filter(app => app.servers.every(server => server.is_well)) : [];
  const title = `${plural(well.length, 'application')} with only healthy servers`;
  return [...apps.filter(app => !well.includes(app)).map(application), well.length ? folded('apps', title, () => well.map(application)) : ''];
}

const is_repairing = turn => ['claiming', 'draining', 'working', 'recovering', 'returning'].includes(turn.phase);
function deploy(it, turns) {
  const servers = Object.entries(it.servers).map(([name, release]) => {
    const turn = turns.find(turn => turn.node === name && turn.work === 'action' && turn.phase !== 'done');
    const [rank, tone, state] = turn?.failure && !is_repairing(turn) ? [0, 'bad', 'failed'] : turn && turn.phase !== 'waiting' ? [1, 'planned', 'deploying']
      : it.value === null ? [2, '', 'idle'] : release === it.value ? [3, 'good', 'done'] : [2, '', it.under_way ? 'waiting' : 'unchanged'];
    return { name, release, rank, tone, state, text: state === 'failed' ? turn.failure : turn?.text };
  });
  if (servers.length > MANY) servers.sort((a, b) => a.rank - b.rank);
  const done = servers.filter(server => server.state === 'done').length, has_failed = servers.some(server => server.state === 'failed');
  const rows = shortened(`deploy ${it.key}`, servers, MANY, 'more', server =>
    make('li', `server ${server.tone}`, make('span', 'tag', server.state), make('strong', '', server.name),
      make('span', '', server.release ?? 'no release recorded', server.text && make('span', 'soft', ` · ${server.text}`))));
  if (it.value === null) return make('section', '', make('h2', '', `${it.key} is not set`), ...rows);
  const release = `${it.key} ${it.value}`, count = `${done} of ${plural(servers.length, 'server')}`;
  if (done === servers.length) return make('p', 'soft', `${release} runs on ${count}.`);
  const title = has_failed ? `The deploy of ${release} has stopped` : it.under_way ? `Deploying ${release}` : release;
  const progress = Object.assign(make('progress', ''), { max: servers.length, value: done, ariaLabel: title });
  return make('section', '', make('h2', '', `${title}: ${count} done`), progress, ...rows);
}

// The first lines of `picored status`, in their colour.
function summary(site) {
  const level = site.level.toUpperCase(), lines = [site.verdict, ...site.alarms.filter(text => text !== site.verdict)];
  $('summary').className = `summary ${{ ok: 'good', warning: 'wait', critical: 'bad' }[site.level]}`;
  update($('summary'), [level, lines], () => lines.map(text => make('p', '', make('strong', '', level), ': ', ...with_code(text))));
  document.title = `${level}: ${site.verdict} · ${site.cluster} · picored`;
}

// A server's own tags, then a line for each application that has some.
function tag_lines(it) {
  const text = tags => Object.entries(tags ?? {}).map(([key, value]) => `${key}=${value}`).join(' ');
  return [text(it.tags), ...it.apps.filter(app => app.tags).map(app => `${app.name}: ${text(app.tags)}`)].filter(Boolean);
}

function member(it, own, with_tags, turns) {
  const reboots = turns.some(turn => turn.node === it.name && turn.work === 'reboot' && turn.phase === 'working');
  const tone = reboots ? 'planned' : { alive: 'good', left: '', down: 'bad' }[it.state] ?? 'wait';
  const trip = it.name === own ? 'this server' : it.round_trip_us === undefined || tone === 'bad' ? '' : `${(it.round_trip_us / 1000).toFixed(1)} ms`;
  const name = make('th', '', it.name);
  name.scope = 'row';
  return make('tr', '', name, make('td', '', make('span', `tag ${tone}`, it.departure ?? it.state)), make('td', 'wide', it.address),
    make('td', '', trip), with_tags ? make('td', 'soft', ...tag_lines(it).map(line => make('div', '', line))) : null);
}

function handler(it) {
  const last = it.last && `${it.last.time.slice(0, 19).replace('T', ' ')} UTC, ${it.last.event} for ${it.last.scope}: ${it.last.outcome}${it.last.text ? `: ${it.last.text}` : ''}`;
  return make('li', '', make('strong', '', it.name), ' ', make('span', `tag ${it.state === 'ready' ? 'good' : 'wait'}`, it.state || 'loading'), ' ',
    make('span', 'soft', it.source), make('div', 'soft', last ? `last run: ${last}` : 'has not run here yet'));
}

let max_members = MANY;
$('all-members').addEventListener('click', () => { max_members = Infinity; refresh(); });

function show(site) {
  say('cluster', site.cluster);
  say('node', `seen from ${site.node}; ${site.leader || 'no majority of the servers has a leader'}`);
  for (const app of site.apps) app.protection = site.protection?.find(it => it.app === app.name);
  for (const part of ['verdict', 'apps', 'alarms', 'attention', 'notes']) site[part] = JSON.parse(lasting(site[part]));
  summary(site);
  for (const section of ['attention', 'notes']) {
    $(section).hidden = !site[section].length;
    update($(section).querySelector('ul'), site[section], () => site[section].map(([text, remedy]) =>
      make('li', '', make('div', '', ...with_code(text)), make('div', 'soft', ...with_code(remedy)))));
  }
  update($('apps'), site.apps, () => applications(site.apps));
  update($('deploys'), [site.deploys, site.turns], () => site.deploys.map(it => deploy(it, site.turns)));
  const with_tags = site.members.some(it => tag_lines(it).length);
  $('tags-title').hidden = !with_tags;
  $('members').replaceChildren(...site.members.slice(0, max_members).map(it => member(it, site.node, with_tags, site.turns)));
  $('all-members').hidden = site.members.length <= max_members;
  say('all-members', `Show all ${site.members.length} servers`);
  $('handlers-section').hidden = !site.handlers.length;
  update($('handlers'), site.handlers, () => site.handlers.map(handler));
}

// One bar for each five minutes, and a line for the median time.
const SPAN = 300;
const draw = (name, attributes) => {
  const shape = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const [key, value] of Object.entries(attributes)) shape.setAttribute(key, value);
  return shape;
};

// The part of its place that one of `count` boxes fills. The gaps between a few wide boxes stay thin.
const box_width = count => 1 - Math.min(.14, count / 200);
const minute = ms => `${new Date(ms).toISOString().slice(0, 16).replace('T', ' ')} UTC`;

function chart([app, entries]) {
  const sum = key => entries.reduce((total, it) => total + it[key], 0);
  const share = sum('good') / sum('checks'), slowest = Math.max(...entries.map(it => it.median_us));
  // By the server's clock: the last entry is about now.
  const first = entries[0].time / SPAN, spans = entries.at(-1).time / SPAN - first + 1, width = box_width(spans);
  const shapes = [], line = [];
  for (const it of entries) {
    const x = it.time / SPAN - first, failed = 20 * (1 - it.good / it.checks);
    shapes.push(draw('rect', { class: 'share', x, y: 30 + failed, width, height: 20 - failed }));
    if (failed) shapes.push(draw('rect', { class: 'failed', x, y: 30, width, height: failed }));
    line.push(`${x + .5},${(28 - 26 * it.median_us / slowest).toFixed(1)}`);
  }
  const percent = share === 1 ? '100' : Math.min(share * 100, 99.9).toFixed(1);
  const words = `${app}: ${percent}% of ${sum('checks')} checks were good; slowest 5-minute median: ${(slowest / 1000).toFixed(1)} ms`;
  const picture = draw('svg', { viewBox: `0 0 ${spans} 50`, preserveAspectRatio: 'none', 'aria-hidden': 'true' });
  picture.append(...shapes, draw('polyline', { class: 'median', points: line.join(' ') }));
  const axis = make('div', 'axis soft', make('span', '', minute(entries[0].time * 1000)), make('span', '', 'now'));
  return [make('div', '', words), picture, axis];
}

async function show_checks() {
  const found = Object.entries(await (await ask('v1/checks')).json());
  $('checks-section').hidden = !found.length;
  $('checks').replaceChildren(...found.flatMap(chart));
}

// Uptime. The report about one application has the days of its servers too, and shorter steps for a short history.
const DAY = 86400e3;
let outages = [], uptime_round = 0, uptime_timer;
// Rounded down, so that 100% means no loss.
const percent = share => share >= 1 ? '100%' : `${(Math.min(Math.floor(share * 1e5 + 1e-6), 99999) / 1e3).toFixed(3)}%`;
// The site's figure includes the time that this server has missed, as a range.
const site_percent = ({ range }) => range.unknown_ms ? `${percent(range.min)} to ${percent(range.max)}` : percent(range.min);
const moment = time => Object.assign(make('time', '', time.slice(0, 19).replace('T', ' ')), { dateTime: time });
const date = ms => new Date(ms).toISOString().slice(0, 10);
function duration(ms) {
  const s = Math.round(ms / 1000), parts = [[s / 86400, 'd'], [s / 3600 % 24, 'h'], [s / 60 % 60, 'min'], [s % 60, 's']];
  const first = parts.findIndex(([count]) => count >= 1);
  return parts.slice(first, first + 2).filter(([count]) => count >= 1).map(([count, unit]) => `${Math.floor(count)} ${unit}`).join(' ') || 'under 1 s';
}

// A worse day is lower, so the bar needs no colours. Only the part of a day that was seen is filled.
function day(x, { seen_ms, failed_ms, planned_ms }, whole_ms, width = 1) {
  const [tone, height] = !failed_ms ? ['good', 24] : failed_ms <= seen_ms / 1000 ? ['wait', 17] : ['bad', 9];
  const known = seen_ms && width * Math.max(.15, Math.min(1, seen_ms / whole_ms)), group = draw('g', {});
  const box = (name, x, y, width, height) => group.append(draw('rect', { class: `day-${name}`, x, y, width, height }));
  if (known < width * .995) box('unknown', x, 0, width - known, 24);
  if (known) box(tone, x + width - known, 24 - height, known, height);
  if (planned_ms) box('planned', x, 26, width, 2);
  box('area', x, 0, 1, 30);
  return group;
}

function bar(days) {
  const picture = draw('svg', { viewBox: `0 0 ${days.length} 30`, preserveAspectRatio: 'none', 'aria-hidden': 'true' });
  picture.append(...days);
  return picture;
}

// The bars begin with this server's history, if that is younger than the report.
const bars_start = report => Math.max(Date.parse(report.from), Date.parse(report.recorded_since ?? report.from));
const box_start = (ms, step) => step === DAY ? date(ms) : step < 60e3 ? `${new Date(ms).toISOString().slice(11, 19)} UTC` : minute(ms);

function axis(report) {
  const step = report.step_ms ?? DAY;
  const labels = [box_start(bars_start(report), step), `a box is ${step === DAY ? 'a day' : duration(step)}`, 'now'];
  return make('div', 'axis soft', ...labels.map(text => make('span', '', text)));
}

function track(name, it, report) {
  const from = bars_start(report), until = Date.parse(report.until), chosen = make('output', 'soft');
  const step = report.step_ms ?? DAY, first = Math.floor(from / step), count = Math.floor(until / step) - first + 1;
  const boxes = (it.steps ?? it.days).slice(-count).map((times, x, all) => {
    const start = (first + x) * step, whole = Math.min(until, start + step) - Math.max(from, start);
    // Visits that the site has lost are a failure, also in planned work.
    const shown = it.range ? { ...times, failed_ms: times.failed_ms + times.planned_ms } : times;
    const facts = [times.seen_ms && percent(Math.max(0, 1 - shown.failed_ms / times.seen_ms)),
      times.failed_ms && `failures ${duration(times.failed_ms)}`, times.planned_ms && `planned ${duration(times.planned_ms)}`,
      whole - times.seen_ms > 2000 && `unknown for ${duration(whole - times.seen_ms)}`];
    const shape = day(x, shown, whole, box_width(all.length)), title = draw('title', {});
    title.textContent = `${box_start(start, step)}: ${facts.filter(Boolean).join(', ')}`;
    shape.append(title);
    // A touch screen shows no tooltip.
    shape.addEventListener('click', () => { chosen.textContent = title.textContent; });
    return shape;
  });
  const figure = it.range ? `${it.range.unknown_ms ? '≥ ' : ''}${percent(it.range.min)}` : percent(it.availability);
  return make('div', 'track', name, bar(boxes), make('span', '', figure), chosen);
}

function tracks(report) {
  const [app] = report.apps;
  if (!app) return [];
  const figure = (value, text) => make('div', '', make('strong', '', value), make('span', 'soft', text));
  const servers = app.servers.length > MANY ? app.servers.toSorted((a, b) => a.availability - b.availability) : app.servers;
  const row = it => track(make('span', '', it.name), it, report);
  return [make('div', 'figures', app.site ? figure(site_percent(app.site), 'of visits went to a healthy server') : figure('unknown', 'no handler has confirmed a DNS record'),
      figure(app.average_availability === null ? 'unknown' : percent(app.average_availability), `average uptime of ${plural(servers.length, 'server')}, planned work aside`)),
    app.site?.range.unknown_ms ? make('p', 'soft', `The range counts ${duration(app.site.range.unknown_ms)} of unknown time as lost or as served. `
      + `The known time alone has ${percent(app.site.uptime)}.`) : '',
    app.site ? track(make('strong', '', 'The site'), app.site, report) : '', ...servers.slice(0, MANY).map(row),
    make('div', 'track', axis(report)),
    servers.length > MANY ? folded(`tracks ${app.name}`, `${servers.length - MANY} more, with the same or a higher uptime`, () => servers.slice(MANY).map(row)) : ''];
}

function outage(it) {
  const apps = it.apps.length > 3 ? plural(it.apps.length, 'application') : it.apps.join(', ');
  const extent = it.count > 1 ? ` in ${it.count} outages` : !it.until ? ' so far' : it.partial ? ' or more' : '';
  const dns = it.dns_after_ms !== null ? `left DNS ${it.dns_after_ms < 1000 ? 'at once' : `after ${duration(it.dns_after_ms)}`}`
    : it.was_in_dns ? `${it.until ? 'stayed' : 'still'} in DNS` : it.was_in_dns === false && 'was not in DNS';
  return make('li', 'outage', moment(it.from), make('span', '', make('strong', '', it.server ? `${apps} on ${it.server}` : apps)),
    make('span', `tag ${it.planned ? 'planned' : it.until ? '' : 'bad'}`, duration(it.length_ms) + extent), make('span', 'why soft', it.text, dns ? `; ${dns}` : ''));
}

function outage_lists(report) {
  // Ongoing outages come first, then the newest two of each server, so that a flapping one hides no other.
  const counts = new Map(), failures = report.outages.filter(it => !it.planned), planned = report.outages.filter(it => it.planned);
  const is_recent = it => counts.set(it.server, (counts.get(it.server) ?? 0) + 1).get(it.server) <= 2 || failures.length <= FEW;
  const first = failures.toSorted((a, b) => !!a.until - !!b.until).filter(is_recent).slice(0, MANY);
  const gap = it => make('li', '', moment(it.from), ` for ${duration(it.length_ms)}`);
  const behind = (key, title, items, build) => items.length ? folded(key, `${title} (${items.length})`, () => shortened(`all ${key}`, items, 100, 'earlier', build)) : '';
  return [first.length ? make('ul', '', ...first.map(outage)) : make('p', '', 'No outage in the time that this server has seen.'),
    behind('outages', 'More outages', failures.filter(it => !first.includes(it)), outage), behind('planned', 'Planned work', planned, outage),
    behind('gaps', `Unknown, such as when ${report.node} was off or had no majority`, report.unknown, gap)];
}

// The outage that an event belongs to. Its ends are estimates.
function outage_of(event) {
  const time = Date.parse(event.time);
  return outages.find(it => it.server === event.member && (!event.app || it.apps.includes(event.app))
    && Date.parse(it.from) - 1000 <= time && (!it.until || time <= Date.parse(it.until) + 5000));
}

async function refresh_uptime() {
  const round = ++uptime_round, read = async app => (await ask(`v1/uptime?since=${$('days').value}d${app ? `&app=${encodeURIComponent(app)}` : ''}`)).json();
  const failed = () => $('coverage').replaceChildren(...with_code('The history cannot be read now. `picored uptime` says why.'));
  try {
    const report = await read(), reports = new Map(), is_few = report.apps.length <= 2;
    for (const { name } of report.apps) if (opened.get(`uptime ${name}`) ?? is_few) reports.set(name, await read(name));
    if (round !== uptime_round) return;
    const body = name => {
      const element = make('div', '');
      Promise.resolve(reports.get(name) ?? read(name)).then(it => element.append(...tracks(it)), failed);
      return [element];
    };
    const figures = app => [app.site && `site ${site_percent(app.site)}`, app.average_availability !== null && `servers ${percent(app.average_availability)}`].filter(Boolean).join(', ');
    $('uptime').replaceChildren(...report.apps.map(app => folded(`uptime ${app.name}`,
      make('span', '', make('strong', '', app.name), is_few ? '' : make('span', 'soft', figures(app))), () => body(app.name), is_few)));
    $('legend').hidden = $('outages-section').hidden = !report.apps.length;
    say('coverage', report.apps.length ? `The cluster's own estimate, with the TTL counted, from the ${duration(report.seen_ms)} that ${report.node} has seen.`
      : `No history yet. ${report.node} records the uptime of applications while it is part of a majority.`);
    update($('outages'), [report.outages, report.unknown], () => outage_lists(report));
    outages = report.outages;
    list();
  } catch { failed(); }
}

// One request for a burst of events, when DNS has probably followed.
const refresh_uptime_soon = () => { uptime_timer ??= setTimeout(() => { uptime_timer = null; refresh_uptime(); }, 2000); };
$('days').addEventListener('change', refresh_uptime);
$('legend').append(...[['no failure', {}], ['up to 0.1% failed', { failed_ms: 1 }], ['more', { failed_ms: DAY }], ['planned work', { planned_ms: 1 }],
  ['unknown', { seen_ms: 0 }]].map(([text, times]) => make('span', '', bar([day(0, { seen_ms: DAY, ...times }, DAY)]), text)));

// Events: the newest first.
const PAGE = 30;
const groups = {
  servers: /^(member-|verdict|refuted|joined|leader|no-leader|degraded|recovered|cut-off|reunited|rejoined|renewed|name-|drained|witness-)/,
  applications: /^(app-|dns-|checked|held|released|fallback|observed-)/,
  handlers: /^(ended|upgrade|rolled-back|config-)/,
  problems: /^(problem|fallback|refused|name-|upgrade-refused|cut-off|no-leader|witness-down)/,
};
let lately = [], older = [], shown = PAGE;

// The daemon gives the main events a sentence. If an event lacks the cause of an outage, the uptime history may have it.
const because = it => it.kind === 'app-down' && !it.text && outage_of(it) ? `: ${outage_of(it).text}` : '';
const sentence = it => it.sentence && it.sentence + because(it);
const about = it => [sentence(it), it.kind, it.member, it.app, it.handler, it.event, it.outcome, it.state, it.reason, it.text]
  .filter(Boolean).join(' ').toLowerCase();

function event(it) {
  const is_bad = /^(app|member)-down$/.test(it.kind) ? outage_of(it)?.planned === false
    : /(down|^fallback|^cut-off|^no-leader|^problem|refused|mismatch)$/.test(it.kind) || it.state === 'failed' || /^(retry|dead|permanent)$/.test(it.outcome);
  if (sentence(it)) return make('li', '', moment(it.time), ' ', make('span', is_bad ? 'wrong' : '', sentence(it)));
  const subject = [it.app && it.member ? `${it.app} on ${it.member}` : it.app || it.member, it.handler].filter(Boolean).join(', ');
  const detail = [it.event && it.event !== it.kind ? `after ${it.event}` : '', it.outcome, it.state, it.reason, it.text].filter(Boolean).join(': ');
  return make('li', '', moment(it.time), ' ', make('strong', is_bad ? 'wrong' : '', it.kind === 'ended' ? 'handler run' : it.kind),
    subject ? ` ${subject}` : '', detail ? make('div', 'soft', detail) : null);
}

function list() {
  const group = groups[$('group').value], text = $('text').value.trim().toLowerCase();
  const is_wanted = it => $('group').value === 'main' ? sentence(it) : !group || group.test(it.kind);
  const all = ($('period').value === '0' ? lately : older).filter(it =>
    (is_wanted(it) || it.kind === 'ended' && $('runs').checked) && (!text || about(it).includes(text)));
  $('events').replaceChildren(...all.slice(-shown).reverse().map(event));
  say('count', all.length ? plural(all.length, 'event') : 'Nothing of that kind.');
  $('more').hidden = all.length <= shown;
}

const lines = text => text.split('\n').filter(Boolean).map(line => JSON.parse(line)).filter(it => it.kind);

async function load_older() {
  const period = $('period').value;
  if (period !== '0') {
    const since = new Date(Math.max(0, Date.now() - period * 86400e3)).toISOString();
    // There may be much of it: no limit of time.
    const found = lines(await (await fetch(`v1/events?since=${encodeURIComponent(since)}`)).text());
    // Somebody may have chosen another period meanwhile.
    if ($('period').value !== period) return;
    older = found;
  }
  list();
}

for (const id of ['group', 'text', 'runs']) $(id).addEventListener('input', () => { shown = PAGE; list(); });
$('period').addEventListener('change', () => { shown = PAGE; load_older().catch(lost); });
$('more').addEventListener('click', () => { shown += PAGE; list(); });

let last = 'never';
const lost = () => {
  say('live', `No answer from the daemon since ${last}: trying again`);
  $('summary').className = 'summary bad';
  update($('summary'), 'lost', () => [make('p', '', make('strong', '', 'No answer'), ': this page cannot reach picored, so everything below may be out of date')]);
  document.body.className = 'stale';
  document.title = 'No answer · picored';
};

let asked = false, again = false;
async function refresh() {
  // One question at a time, however much happens.
  if (asked) { again = true; return; }
  asked = true;
  try {
    show(await (await ask('v1/site')).json());
    last = `${new Date().toISOString().slice(11, 19)} UTC`;
    say('live', 'Live');
    document.body.className = '';
  } catch { lost(); }
  asked = false;
  if (again) { again = false; setTimeout(refresh, 300); }
}

// Only while it is looked at: browsers allow few connections to one server, for all tabs together.
let source;
function follow() {
  source?.close();
  if (document.hidden) return;
  source = new EventSource('v1/live');
  // The daemon sends again what it remembers.
  source.onopen = () => { lately = []; load_older().catch(lost); refresh(); };
  source.onmessage = message => {
    const news = lines(message.data), key = it => `${it.time} ${it.number}`;
    lately = lately.concat(news).slice(-1000);
    const known = new Set(older.slice(-1000).map(key));
    if ($('period').value !== '0') older = older.concat(news.filter(it => !known.has(key(it))));
    list();
    refresh();
    if (news.some(it => it.kind !== 'ended' || it.changed)) refresh_uptime_soon();
  };
  source.onerror = () => {
    lost();
    // A browser gives up for good if the daemon refuses it, as when too many pages are open.
    if (source.readyState === EventSource.CLOSED) setTimeout(follow, 5000);
  };
}
follow();
refresh();
setInterval(() => { if (!document.hidden) refresh(); }, 5000);
refresh_uptime();
setInterval(() => { if (!document.hidden) refresh_uptime(); }, 30e3);
show_checks().catch(lost);
setInterval(() => { if (!document.hidden) show_checks().catch(lost); }, 60e3);
document.addEventListener('visibilitychange', () => { follow(); if (!document.hidden) refresh(); });
