package snapshot

import (
	"context"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// New makes one that goes on from a stored place. dial opens a connection for a reader.
func New[K Name, P Place[P], T any](
	o Options, log Log[K, P], at Stored, dial func(context.Context) (Conn[K, P, T], error),
) *Snapshot[K, P, T] {
	n := &Snapshot[K, P, T]{Options: o, Calls: make(chan func()), log: log, at: &at, announcer: &announcer[K]{}}
	if o.RowsPerSecond > 0 {
		n.ChunkRows = min(n.ChunkRows, o.RowsPerSecond)
	}
	n.pace = cdc.NewPace(o.RowsPerSecond, o.Loads)
	n.stream = &streamCalls[K, P]{calls: n.Calls, log: n.log}
	n.holder = &streamHold[K, P]{calls: n.Calls, log: n.log, stream: n.stream}
	n.conns = &connPools[K, P, T]{
		threads: n.Threads, dial: dial, idle: newPool[K, P, T](n.Threads), spare: make(chan Conn[K, P, T], n.Threads),
	}
	n.wireState()
	n.wireStream()
	n.wireEvents()
	n.wireReaders()
	n.empties.restoreEmpty()
	n.stale.reportStale()
	return n
}

// wireState creates the parts that track reads and reloads.
func (n *Snapshot[K, P, T]) wireState() {
	n.loads = &loadProgress[K]{at: n.at, announcer: n.announcer, drop: map[K]bool{}}
	n.empties = &emptyTables[K]{log: n.log, at: n.at, announcer: n.announcer, empty: map[K]string{}}
	n.inFlight = &openChunks[K, P]{
		log: n.log, loads: n.loads, empties: n.empties, windows: map[K][]*chunk[K, P]{}, passes: map[K]*pass{},
		epochs: map[K]uint64{}, changed: map[*record.Table]K{},
	}
	n.moved = &movedRows[K, P]{loads: n.loads, inFlight: n.inFlight}
	n.stale = &staleTables[K]{
		log: n.log, logger: n.Logger, only: n.Only, setFindings: n.Findings, at: n.at, announcer: n.announcer,
		loads: n.loads,
	}
	n.owed = &owedDescriptions[K]{
		log: n.log, at: n.at, announcer: n.announcer, added: make(chan struct{}, 1), unseen: map[K]bool{},
	}
	n.reloads = &reloadEvents[K, P]{
		log: n.log, at: n.at, announcer: n.announcer, loads: n.loads, inFlight: n.inFlight, stale: n.stale,
		owed: n.owed, begun: map[string]begun{}, streamed: map[K]bool{}, provisional: map[string]bool{},
		took: map[string]time.Duration{},
	}
	n.requests = &readRequests[K, P]{
		log: n.log, mark: n.Mark, at: n.at, announcer: n.announcer, loads: n.loads, inFlight: n.inFlight,
		stale: n.stale, owed: n.owed, reloads: n.reloads, setFindings: n.Findings, wake: make(chan struct{}, 1),
	}
}

// wireStream creates the parts that add to the stream's records.
func (n *Snapshot[K, P, T]) wireStream() {
	n.references = &referenceKeeper[K, P]{
		log: n.log, logger: n.Logger, only: n.Only, at: n.at, announcer: n.announcer, loads: n.loads,
		requests: n.requests, checked: math.MaxUint64, asked: map[string]time.Time{},
	}
	n.omissions = &omissionMarks[K]{at: n.at, announcer: n.announcer}
	n.extender = &rowExtender[K, P]{
		at: n.at, announcer: n.announcer, reloads: n.reloads, requests: n.requests, references: n.references,
		omissions: n.omissions, extended: map[*record.Table]*record.Table{}, numbers: map[K]int64{},
	}
	n.cascades = &cascadeFollower[K, P]{
		log: n.log, logger: n.Logger, at: n.at, announcer: n.announcer, loads: n.loads, inFlight: n.inFlight,
		requests: n.requests, references: n.references, omissions: n.omissions,
	}
	n.describer = &tableDescriber[K, P]{
		at: n.at, announcer: n.announcer, loads: n.loads, inFlight: n.inFlight, stale: n.stale, owed: n.owed,
		reloads: n.reloads, requests: n.requests, cascades: n.cascades,
	}
	n.gaps = &gapTracker[K, P]{
		log: n.log, setFindings: n.Findings, at: n.at, announcer: n.announcer, loads: n.loads, owed: n.owed,
		requests: n.requests,
	}
	n.grants = &helperGrants[K, P]{log: n.log, loads: n.loads}
	n.emitter = &chunkEmitter[K, P]{
		log: n.log, stream: n.stream, holder: n.holder, loads: n.loads, empties: n.empties, inFlight: n.inFlight,
		reloads: n.reloads, references: n.references, grants: n.grants,
	}
}

// wireEvents creates the parts that describe tables and answer signals.
func (n *Snapshot[K, P, T]) wireEvents() {
	n.catalog = &catalogReader[K, P, T]{
		at: n.at, announcer: n.announcer, stream: n.stream, conns: n.conns, loads: n.loads, inFlight: n.inFlight,
	}
	n.announcements = &announceLoop[K, P, T]{
		logger: n.Logger, at: n.at, announcer: n.announcer, stream: n.stream, conns: n.conns, stale: n.stale,
		owed: n.owed, reloads: n.reloads, requests: n.requests, references: n.references, describer: n.describer,
		gaps: n.gaps, catalog: n.catalog,
	}
	n.repairer = &rowRepairer[K, P, T]{
		log: n.log, logger: n.Logger, only: n.Only, pace: n.pace, announcer: n.announcer, stream: n.stream,
		conns: n.conns, inFlight: n.inFlight, owed: n.owed, reloads: n.reloads, catalog: n.catalog,
		repairs: make(chan repairJob, repairsMax),
	}
	n.syncer = &syncResponder[K, P, T]{
		logger: n.Logger, only: n.Only, at: n.at, announcer: n.announcer, stream: n.stream, conns: n.conns,
		loads: n.loads, stale: n.stale, requests: n.requests, references: n.references, gaps: n.gaps,
		repairer: n.repairer, syncs: cdc.NewSyncs(),
	}
	n.signals = &signalHandler[K, P, T]{
		log: n.log, logger: n.Logger, at: n.at, announcer: n.announcer, stream: n.stream, loads: n.loads,
		stale: n.stale, owed: n.owed, requests: n.requests, describer: n.describer, gaps: n.gaps,
		repairer: n.repairer, syncer: n.syncer,
		orderedRows: &orderedRows[K, P]{
			stream: n.stream, repairs: n.repairer.repairs, outcomes: map[uint64]rowsOutcome{},
		},
	}
}

// wireReaders creates the parts that read tables.
func (n *Snapshot[K, P, T]) wireReaders() {
	n.keyed = &spanReader[K, P, T]{
		log: n.log, chunkRows: n.ChunkRows, pace: n.pace, stream: n.stream, conns: n.conns, loads: n.loads,
		inFlight: n.inFlight, requests: n.requests, grants: n.grants, emitter: n.emitter,
		ahead: semaphore.NewWeighted(int64(2 * n.Threads)),
	}
	n.unkeyed = &keylessReader[K, P, T]{
		log: n.log, chunkRows: n.ChunkRows, pace: n.pace, announcer: n.announcer, stream: n.stream, holder: n.holder,
		loads: n.loads, inFlight: n.inFlight, reloads: n.reloads, requests: n.requests, grants: n.grants,
	}
	n.reader = &tableReader[K, P, T]{
		logger: n.Logger, chunkRows: n.ChunkRows, at: n.at, announcer: n.announcer, stream: n.stream,
		holder: n.holder, conns: n.conns, loads: n.loads, inFlight: n.inFlight, stale: n.stale, reloads: n.reloads,
		requests: n.requests, references: n.references, describer: n.describer, grants: n.grants, emitter: n.emitter,
		catalog: n.catalog, keyed: n.keyed, unkeyed: n.unkeyed,
	}
	n.loop = &readLoop[K, P, T]{
		log: n.log, logger: n.Logger, threads: n.Threads, only: n.Only, at: n.at, announcer: n.announcer,
		stream: n.stream, holder: n.holder, conns: n.conns, loads: n.loads, requests: n.requests, grants: n.grants,
		announcements: n.announcements, reader: n.reader, first: n.at.Active,
		gate: &reloadGate[K, P, T]{
			announcer: n.announcer, stream: n.stream, conns: n.conns, loads: n.loads, requests: n.requests,
		},
	}
}
