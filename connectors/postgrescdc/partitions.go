package postgrescdc

import (
	"context"
	"fmt"
	"maps"

	"github.com/millrace/millrace/connectors"
)

// The log has nothing when a partition is dropped, detached or truncated, and in the catalog VACUUM
// FULL looks like a truncation. Two facts prove that no row has vanished: the partition has had no
// rows, or it still has a row that is older than the last survey.

// horizonSQL returns a transaction id below which all writes to this database have ended.
const horizonSQL = `SELECT least(txid_snapshot_xmax(s), (SELECT min(x) FROM txid_snapshot_xip(s) x
	WHERE x % 4294967296 NOT IN (SELECT backend_xid::text::bigint FROM pg_stat_activity
		WHERE datname<>current_database() AND backend_xid IS NOT NULL))) FROM txid_current_snapshot() s`

// isEmptySQL tells whether the table c has no pages. It is null if the answer would wait for a lock.
const isEmptySQL = `CASE WHEN c.relpages>0 THEN false WHEN c.oid NOT IN (SELECT relation FROM pg_locks
	WHERE mode='AccessExclusiveLock' AND relation IS NOT NULL) THEN pg_relation_size(c.oid)=0 END`

// survivorSQL looks for a row of a table from before a horizon. VACUUM FULL and CLUSTER keep the
// xmin of rows. age counts only 31 bits.
const survivorSQL = `SELECT txid_snapshot_xmax(txid_current_snapshot()) - %[2]d < 2000000000 AND EXISTS (
	SELECT FROM (SELECT xmin AS x FROM ONLY %[1]s LIMIT 1000000) t WHERE age(x) > age('%[3]d'::xid))`

// notePartitions takes the facts of a survey whose tables are the known ones.
func (k *knownTables) notePartitions(v *survey) {
	k.Horizon = max(k.Horizon, v.horizon) // an older one is right too, so it needs no note of its own
	unused := map[uint32]bool{}
	for _, t := range v.tables {
		for oid := range t.Parts {
			isEmpty, isMeasured := v.empty[oid]
			if t.published && !t.polled && k.used[oid] == nil && (isEmpty || !isMeasured && k.Unused[oid]) {
				unused[oid] = true
			}
		}
	}
	if !maps.Equal(unused, k.Unused) {
		k.Unused, k.headDirty = unused, true
	}
	maps.DeleteFunc(k.used, func(oid uint32, s *sighting) bool {
		_, exists := v.info.names[oid]
		return !exists && v.saw(s)
	})
}

// findSurvivors finds the rewritten partitions that have kept their rows. horizon is that of the
// known tables.
func (v *survey) findSurvivors(ctx context.Context, c *conn, changes []tableChange, horizon int64) error {
	v.survived = map[uint32]bool{}
	for _, change := range changes {
		if !change.lostPartition || horizon == 0 {
			continue
		}
		for oid, old := range change.old.Parts {
			if now, stays := change.now.Parts[oid]; !stays || now.File == old.File {
				continue
			}
			row, err := c.one(ctx, fmt.Sprintf(survivorSQL, v.info.names[oid].quoted(), horizon, uint32(horizon)))
			if stateOf(err) == statePrivilege {
				continue
			}
			if err != nil {
				return fmt.Errorf("cannot read the rewritten partition %s: %w", v.info.names[oid], err)
			}
			v.survived[oid] = row[0] == "t"
		}
	}
	return nil
}

// comparePartitions finds the partitions that have added or removed rows without events.
func (k *knownTables) comparePartitions(c *tableChange, v *survey) {
	_, truncated := k.Truncated[c.now.OID]
	explainsFiles := truncated || c.redefined()
	for oid, old := range c.old.Parts {
		switch now, stays := c.now.Parts[oid]; {
		case k.Unused[oid] && (!stays || now.Path == old.Path || v.empty[oid]):
		case !stays, now.Path == old.Path && now.File != old.File && !explainsFiles && !v.survived[oid]:
			c.lostPartition = true
		case now.Path != old.Path:
			c.lacks(true, "has a partition that was detached and attached again")
		}
	}
	for oid, seen := range k.Routed {
		if seen.Root != c.now.OID || !v.saw(seen) {
			continue
		}
		if loaded, measured := c.now.loaded[oid]; c.now.Parts[oid] == (partState{}) || measured && !loaded {
			c.lostPartition = true
		}
	}
	if c.lostPartition { // it comes last, because any other cause is graver
		c.lacks(true, "%s", connectors.CauseLostPartition)
	}
	for oid, loaded := range c.now.loaded {
		if _, had := c.old.Parts[oid]; loaded && !had {
			c.lacks(false, "got a partition that had rows")
		}
	}
}
