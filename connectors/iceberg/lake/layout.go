package lake

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
)

// Arranges reports whether the table is partitioned or sorted by a column.
func (t *Table) Arranges(id int) bool {
	for _, f := range t.tbl.SortOrder().Fields() {
		if slices.Contains(f.SourceIDs, id) {
			return true
		}
	}
	spec := t.tbl.Spec()
	return len(spec.FieldsBySourceID(id)) > 0
}

// successor returns the ID that a column has in the next schema, where a new type comes with a new
// ID. It returns false if the column is gone, or if the transform does not suit the new type.
func (t *Table) successor(next *iceberg.Schema, id int, by iceberg.Transform) (int, bool) {
	if _, stays := next.FindFieldByID(id); stays {
		return id, true
	}
	name, _ := t.Schema().FindColumnName(id)
	f, ok := next.FindFieldByName(name)
	if ok = ok && by.CanTransform(f.Type); !ok {
		t.opts.Logger.Warn("the table is no longer partitioned or sorted by a changed column",
			"table", t.name, "column", name, "transform", by.String())
	}
	return f.ID, ok
}

// followPartitions returns the updates with which the table's partitions refer to the next schema.
func (t *Table) followPartitions(next *iceberg.Schema) []table.Update {
	var fields []iceberg.PartitionField
	spec, lastID, changed := t.tbl.Spec(), 0, false
	if last := t.tbl.Metadata().LastPartitionSpecID(); last != nil {
		lastID = *last // despite its name, the last ID of a partition field
	}
	for _, f := range spec.Fields() {
		id, ok := t.successor(next, f.SourceID(), f.Transform)
		if id != f.SourceID() || !ok {
			// Readers unite the fields of all specs, so the name must be new too.
			changed, lastID = true, lastID+1
			f = iceberg.PartitionField{
				SourceIDs: []int{id}, FieldID: lastID, Name: fmt.Sprintf("%s_%d", f.Name, lastID), Transform: f.Transform,
			}
		}
		if ok {
			fields = append(fields, f)
		}
	}
	if !changed {
		return nil
	}
	spec = iceberg.NewPartitionSpec(fields...)
	return []table.Update{table.NewAddPartitionSpecUpdate(&spec, false), table.NewSetDefaultSpecUpdate(-1)}
}

// followSortOrder is followPartitions for the sort order.
func (t *Table) followSortOrder(next *iceberg.Schema) ([]table.Update, error) {
	var fields []table.SortField
	changed, orderID := false, table.UnsortedSortOrderID
	for _, f := range t.tbl.SortOrder().Fields() {
		id, ok := t.successor(next, f.SourceID(), f.Transform)
		if id != f.SourceID() || !ok {
			changed, f.SourceIDs = true, []int{id}
		}
		if ok {
			fields = append(fields, f)
		}
	}
	if !changed {
		return nil, nil
	}
	for _, o := range t.tbl.Metadata().SortOrders() {
		if len(fields) > 0 {
			orderID = max(orderID, o.OrderID()+1)
		}
	}
	order, err := table.NewSortOrder(orderID, fields)
	return []table.Update{table.NewAddSortOrderUpdate(&order), table.NewSetDefaultSortOrderUpdate(-1)}, err
}

// removeDeadSpecs removes the partition specs whose columns are gone, when no snapshot uses them.
// Until then, Iceberg's Java library reads the table's rows, but not its metadata table partitions.
func (t *maintainer) removeDeadSpecs(ctx context.Context) error {
	meta := t.tbl.Metadata()
	isGone := func(f iceberg.PartitionField) bool {
		_, found := t.Schema().FindFieldByID(f.SourceID())
		return !found
	}
	var dead []int
	for _, spec := range meta.PartitionSpecs() {
		if spec.ID() != meta.DefaultPartitionSpec() && slices.ContainsFunc(partitionFields(spec), isGone) {
			dead = append(dead, spec.ID())
		}
	}
	store, err := t.fs(ctx)
	for _, s := range meta.Snapshots() {
		if len(dead) == 0 || err != nil {
			break
		}
		var manifests []iceberg.ManifestFile
		manifests, err = s.Manifests(store)
		for _, m := range manifests {
			dead = slices.DeleteFunc(dead, func(id int) bool { return id == int(m.PartitionSpecID()) })
		}
		t.opts.Moved()
	}
	if len(dead) == 0 || err != nil {
		return err
	}
	needs := []table.Requirement{table.AssertTableUUID(meta.TableUUID())}
	for name, ref := range meta.Refs() {
		needs = append(needs, table.AssertRefSnapshotID(name, &ref.SnapshotID))
	}
	if meta.CurrentSnapshot() == nil {
		needs = append(needs, table.AssertRefSnapshotID(table.MainBranch, nil))
	}
	err = t.sendCommit(ctx, table.TableCommit{
		Identifier: t.ident, Requirements: needs, Updates: []table.Update{table.NewRemoveSpecUpdate(dead)},
	})
	if err != nil {
		if _, serr := t.settle(ctx); serr != nil {
			return serr
		}
	}
	return err
}
