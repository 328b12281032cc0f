package transform

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// dtsEvents returns the CloudEvents of Function Compute's DTS trigger. It fails the messages that are no changes.
func (t *trigger) dtsEvents(in []kafka.Fetched, out []pipe.Outcome) (events []object) {
	var ids changeIDs
	for i := range in {
		decoded, err := t.codec.DecodeForReceiver(&in[i])
		if err != nil {
			fail(&out[i], nil, err)
		}
		for n := range decoded.Changes {
			c, name := &decoded.Changes[n], t.function.opts.Connector
			events = append(events, object{
				"id": ids.of(&in[i], c, n), "source": name, "subject": in[i].Topic, "specversion": "1.0",
				"type": "dts:ConsumeMessage", "datacontenttype": "application/json; charset=utf-8",
				"time": time.UnixMilli(c.Source.TimeMS).UTC().Format(time.RFC3339), "data": dtsRecord(&in[i], c),
			})
		}
	}
	return events
}

func dtsRecord(m *kafka.Fetched, c *change.Change) object {
	schema := dtsSchema(c)
	image := func(row change.Row) object {
		values, size := make([]any, len(c.Table.Columns)), 0
		for i := range values {
			f := row.Get(c.Table.Columns[i].Name)
			values[i], size = dtsValue(f), size+len(f.GetValue())
		}
		return object{"recordSchema": schema, "values": values, "size": size}
	}
	data := object{
		"id": m.Offset, "offset": m.Offset, "sourceTimestamp": c.Source.TimeMS / 1000, "schema": schema,
		"topicPartition": object{"hash": 0, "partition": m.Partition, "topic": m.Topic},
		"operationType":  strings.ToUpper(c.Op),
	}
	switch c.Op {
	case change.Insert:
		data["afterImage"] = image(c.Row)
	case change.Update:
		data["afterImage"] = image(c.Row)
		if old := c.Old(); len(old.Unknown) == 0 { // an image would show them as NULL
			data["beforeImage"] = image(old.Row)
		}
	case change.Delete:
		data["beforeImage"] = image(c.Row)
	}
	return data
}

// mysqlTypeCodes are the type codes of MySQL's protocol. The code of all other types is that of VARCHAR, 253.
var mysqlTypeCodes = map[record.Family]int{
	record.FamilyTinyInt: 1, record.FamilySmallInt: 2, record.FamilyInt: 3, record.FamilyFloat: 4, record.FamilyDouble: 5,
	record.FamilyTimestamp: 7, record.FamilyInstant: 7, record.FamilyBigInt: 8, record.FamilyMediumInt: 9,
	record.FamilyDate: 10, record.FamilyTime: 11, record.FamilyDateTime: 12, record.FamilyYear: 13, record.FamilyBit: 16,
	record.FamilyJSON: 245, record.FamilyDecimal: 246, record.FamilyNumeric: 246, record.FamilyEnum: 247,
	record.FamilySet: 248, record.FamilyBlob: 252, record.FamilyText: 252, record.FamilyChar: 254,
}

func dtsSchema(c *change.Change) object {
	t, fields, key, byName := c.Table, []object{}, []object{}, object{}
	for i := range t.Columns {
		name := t.Columns[i].Name
		inKey := slices.Contains(c.Key, name)
		field := object{
			"fieldName": name, "rawDataTypeNum": cmp.Or(mysqlTypeCodes[t.Columns[i].Family], 253),
			"isPrimaryKey": inKey, "isUniqueKey": false, "fieldPosition": i,
		}
		if fields, byName[name] = append(fields, field), field; inKey {
			key = append(key, field)
		}
	}
	return object{
		"recordFields": fields, "nameIndex": byName, "databaseName": t.Database, "tableName": t.Name, "totalRows": 0,
		"schemaId":        fmt.Sprintf("(%[1]s,%[1]s,%s)", t.Database, t.Name),
		"databaseInfo":    object{"databaseType": "MySQL", "version": ""},
		"uniqueIndexInfo": []any{}, "foreignIndexInfo": []any{}, "normalIndexInfo": []any{},
		"primaryIndexInfo": object{
			"indexType": "PrimaryKey", "indexFields": key, "cardinality": 0, "nullable": true, "isFirstUniqueIndex": false,
		},
	}
}

// dtsValue writes a value in one of the two forms that the trigger documents: a number, or the bytes of a text.
func dtsValue(f *change.Field) any {
	switch t := f.GetType(); {
	case t == change.Null:
		return nil
	case (t == change.Integer || t == change.Float || t == change.Decimal) && json.Valid(f.Value):
		return object{"data": json.Number(f.Value)}
	}
	return object{"charset": "utf8mb4", "data": object{
		"hb": javaBytes(f.Value), "offset": 0, "isReadOnly": false, "bigEndian": true, "nativeByteOrder": false,
		"mark": -1, "position": 0, "limit": len(f.Value), "capacity": len(f.Value), "address": 0,
	}}
}
