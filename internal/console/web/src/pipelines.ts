// Which connectors hang together, and where each one is drawn. No part of the page is touched here.

import type { PipelineTable } from './api-pipelines.ts'
import type { Brief, Link, State } from './api.ts'

/** Pipeline is a set of connectors that topics join, directly or over others. */
export interface Pipeline {
  connectors: Brief[]
  links: Link[]
}

const severity: State[] = ['FAILED', 'STALLED', 'UNASSIGNED', 'RESTARTING', 'RUNNING', 'PAUSED', 'STOPPED']

/** worst is the place of the worst state among connectors; the smaller, the worse. */
export const worst = (connectors: Brief[]): number => Math.min(...connectors.map((c) => severity.indexOf(c.state)))

/** flawed reports whether a connector runs, but has findings or has rejected records. */
export const flawed = (c: Brief): boolean => c.state === 'RUNNING' && Boolean(c.problem)

export const badgeOf = (c: Brief): string => (flawed(c) ? 'FLAWED' : c.state)

/** judgedBy drops the findings of running connectors if their pipeline counts none as a problem. */
export const judgedBy = (status: { problems: unknown[] }, connectors: Brief[]): Brief[] =>
  connectors.map((c) => (flawed(c) && status.problems.length === 0 ? { ...c, problem: '' } : c))

/** partOf returns the source or target of a pipeline's connector, whose name is PIPELINE.PART.ID. */
export const partOf = (connector: string): string => connector.split('.').slice(1, -1).join(' ')

/** withWaitingTables gives a target the lag of its suspended tables. Its connector counts only the others. */
export function withWaitingTables(tables: PipelineTable[], connectors: Brief[]): Brief[] {
  const waiting = tables.filter((x) => x.state === 'suspended')
  return connectors.map((c) => {
    const lags = waiting.filter((x) => x.target === partOf(c.name)).map((x) => x.lag_ms)
    return lags.length > 0 ? { ...c, lag_records: -1, lag_ms: Math.max(...lags) } : c
  })
}

/** pipelines groups connectors that pass topics to each other: those with trouble first, then by name. */
export function pipelines(connectors: Iterable<Brief>, links: Link[]): Pipeline[] {
  const root = new Map<string, string>()
  const find = (name: string): string => {
    let at = name
    while (root.get(at) !== at) at = root.get(at) ?? at
    for (let next = name; next !== at;) {
      const following = root.get(next) ?? at
      root.set(next, at)
      next = following
    }
    return at
  }
  const all = [...connectors]
  for (const c of all) root.set(c.name, c.name)
  for (const link of links) if (root.has(link.from) && root.has(link.to)) root.set(find(link.from), find(link.to))
  // The members of a stored pipeline are one group, even before their topics exist.
  const anchors = new Map(all.map((c) => [c.pipeline, c.name]))
  for (const c of all) if (c.pipeline) root.set(find(c.name), find(anchors.get(c.pipeline) ?? c.name))
  const groups = new Map<string, Pipeline>()
  for (const c of all) {
    const key = find(c.name)
    const group = groups.get(key) ?? { connectors: [], links: [] }
    group.connectors.push(c)
    groups.set(key, group)
  }
  for (const link of links) groups.get(find(root.has(link.from) ? link.from : link.to))?.links.push(link)
  for (const group of groups.values()) group.connectors.sort((a, b) => a.name.localeCompare(b.name))
  return [...groups.values()].sort(
    (a, b) =>
      worst(a.connectors) - worst(b.connectors) ||
      (a.connectors[0]?.name ?? '').localeCompare(b.connectors[0]?.name ?? ''),
  )
}

/** wholeMax is the size up to which a search shows a whole pipeline. */
const wholeMax = 12

/** reached returns the connectors with these names, and all that links lead to from them in one direction. */
function reached(links: Link[], names: Iterable<string>, direction: 'from' | 'to'): Set<string> {
  const found = new Set(names)
  const back = direction === 'to' ? 'from' : 'to'
  for (const name of found)
    for (const link of links) if (link[back] === name && link[direction]) found.add(link[direction])
  return found
}

/** upTo cuts a pipeline down to some connectors and all that feed them. */
function upTo({ connectors, links }: Pipeline, names: Iterable<string>): Pipeline {
  const kept = reached(links, names, 'from')
  // Without its siblings, an edge that nobody reads would seem to carry all records of its writer.
  const cut = new Set(links.filter((link) => link.to && !kept.has(link.to)).map((link) => link.from))
  return {
    connectors: connectors.filter((c) => kept.has(c.name)),
    links: links.filter((link) => (link.to ? kept.has(link.to) : kept.has(link.from) && !cut.has(link.from))),
  }
}

/** around cuts a large pipeline down to the connectors that match, all that they feed, and all that feed those. */
export function around(pipeline: Pipeline, matches: (c: Brief) => boolean): Pipeline {
  if (pipeline.connectors.length <= wholeMax) return pipeline
  const names = pipeline.connectors.filter(matches).map((c) => c.name)
  return upTo(pipeline, reached(pipeline.links, names, 'to'))
}

/** worstOf cuts a pipeline down to its n worst connectors and all that feed them. */
export function worstOf(pipeline: Pipeline, n: number): Pipeline {
  if (pipeline.connectors.length <= n) return pipeline
  const sorted = [...pipeline.connectors].sort((a, b) => worst([a]) - worst([b]) || b.lag_ms - a.lag_ms)
  return upTo(
    pipeline,
    sorted.slice(0, n).map((c) => c.name),
  )
}

/** Spot is a place in the drawing: a connector, topics at an end that no connector has, or room for a passing edge. */
export interface Spot {
  id: string
  connector?: Brief
  ends?: Link
  layer: number
  row: number
}

export interface Drawing {
  spots: Spot[]
  /** via are the spots of an edge in the columns between its ends. They keep it and its label clear of boxes. */
  edges: { link: Link; from: Spot; to: Spot; via: Spot[] }[]
  /** steps are the parts of all edges, each from one spot to the next. */
  steps: { from: Spot; to: Spot }[]
  layers: number
  rows: number
}

/**
 * centeredMax is the height in rows within which short columns are centered, so that a source stays on the first
 * screen.
 */
const centeredMax = 5

/** draw places a pipeline's connectors in columns, so that topics lead from left to right. */
export function draw(pipeline: Pipeline): Drawing {
  const spots = new Map<string, Spot>()
  for (const c of pipeline.connectors) spots.set(c.name, { id: c.name, connector: c, layer: 0, row: 0 })
  const edges = pipeline.links.map((link) => {
    const end = (name: string, side: string): Spot => {
      const id = name || `${side} ${link.from}${link.to}`
      const spot = spots.get(id) ?? { id, ends: link, layer: 0, row: 0 }
      spots.set(id, spot)
      return spot
    }
    return { link, from: end(link.from, 'before'), to: end(link.to, 'after'), via: [] as Spot[] }
  })
  // The longest way from a beginning. A ring would push its members on for ever, so the rounds are limited.
  for (let round = 0, moved = true; moved && round < spots.size; round++) {
    moved = false
    for (const { from, to } of edges) {
      if (from !== to && to.layer <= from.layer && from.layer + 1 < spots.size) {
        to.layer = from.layer + 1
        moved = true
      }
    }
  }
  const columns: Spot[][] = []
  for (const spot of spots.values()) (columns[spot.layer] ??= []).push(spot)
  const used = columns.filter(Boolean)
  used.forEach((column, layer) => column.forEach((spot) => (spot.layer = layer)))
  const steps = edges.flatMap(({ from, to, via }) => {
    for (let layer = from.layer + 1; layer < to.layer; layer++) {
      const spot = { id: to.id, layer, row: 0 }
      via.push(spot)
      used[layer]?.push(spot)
    }
    return [...via, to].map((next, i) => ({ from: via[i - 1] ?? from, to: next }))
  })
  const rows = Math.max(...used.map((column) => column.length))
  used.forEach((column) => {
    // Beside those that it gets its topics from, lines cross less.
    const center = (spot: Spot): number => {
      const before = steps.filter((e) => e.to === spot).map((e) => e.from.row)
      return before.length ? before.reduce((a, b) => a + b, 0) / before.length : 0
    }
    const order = column
      .map((spot) => ({ spot, at: center(spot), rank: spot.connector ? worst([spot.connector]) : severity.length }))
      .sort((a, b) => a.at - b.at || a.rank - b.rank || a.spot.id.localeCompare(b.spot.id))
    order.forEach(({ spot }, i) => (spot.row = i + Math.max(0, Math.min(rows, centeredMax) - column.length) / 2))
  })
  return { spots: [...spots.values()], edges, steps, layers: used.length, rows }
}
