package lake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/hive"
	"github.com/apache/iceberg-go/table"
	"github.com/apache/thrift/lib/go/thrift"
	hms "github.com/beltran/gohive/hive_metastore"
)

const (
	// hiveTimeout bounds a call of the metastore.
	hiveTimeout = 30 * time.Second
	// hiveAgent marks the sink's locks.
	hiveAgent = "millrace"
)

// abandonedAfter is the age at which a lock of the sink counts as that of a dead task. It is well
// above hiveTimeout. Tests make it smaller.
var abandonedAfter = 2 * time.Minute

// hiveCatalog is a Hive metastore. The library locks the table, reads it and overwrites it, which is
// no compare-and-swap once the lock has expired. Its client also shares one connection among
// goroutines, and never connects again. So the sink has a client of its own, metastore.
type hiveCatalog struct {
	*hive.Catalog
	addrs []string
	props iceberg.Properties
}

// parseMetastores returns host:port of each metastore in a list of URIs.
func parseMetastores(uris string) (addrs []string, err error) {
	for uri := range strings.SplitSeq(uris, ",") {
		u, ok := parseURL(strings.TrimSpace(uri), "thrift")
		if !ok {
			return nil, errors.New("the URI must be thrift://host:port, or several of them with commas")
		}
		addrs = append(addrs, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "9083")))
	}
	return addrs, nil
}

func connectHive(props iceberg.Properties) (catalog.Catalog, error) {
	addrs, err := parseMetastores(props["uri"])
	if err != nil {
		return nil, err
	}
	props[hive.LockCheckRetries] = props.Get(hive.LockCheckRetries, "10") // the default waits half a second
	return &hiveCatalog{hive.NewCatalogWithClient(&metastore{addrs: addrs}, props), addrs, props}, nil
}

// CommitTable implements catalog.Catalog. Each commit has its own client, which remembers the lock.
func (c *hiveCatalog) CommitTable(
	ctx context.Context, ident table.Identifier, needs []table.Requirement, updates []table.Update,
) (table.Metadata, string, error) {
	one := hive.NewCatalogWithClient(&metastore{addrs: c.addrs}, c.props)
	defer one.Close()
	return one.CommitTable(ctx, ident, needs, updates)
}

// metastore implements the calls of hive.HiveClient that the sink causes. Each call has its own
// connection.
type metastore struct {
	hive.HiveClient // nil: the sink drops and lists no tables
	addrs           []string
	lock            int64
}

type hiveClient = *hms.ThriftHiveMetastoreClient

// call connects to the first metastore that answers, and runs f within hiveTimeout.
func call[T any](ctx context.Context, m *metastore, f func(hiveClient) (T, error)) (result T, err error) {
	var conn net.Conn
	for _, addr := range m.addrs {
		if conn, err = (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "tcp", addr); err == nil {
			break
		}
	}
	if err != nil {
		return result, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := conn.SetDeadline(time.Now().Add(hiveTimeout)); err != nil {
		return result, err
	}
	protocol := thrift.NewTBinaryProtocolConf(thrift.NewStreamTransportRW(conn), nil)
	return f(hms.NewThriftHiveMetastoreClient(thrift.NewTStandardClient(protocol, protocol)))
}

// do is call without a result.
func (m *metastore) do(ctx context.Context, f func(hiveClient) error) error {
	_, err := call(ctx, m, func(c hiveClient) (struct{}, error) { return struct{}{}, f(c) })
	return err
}

func (m *metastore) Close() error { return nil }

func (m *metastore) GetAllDatabases(ctx context.Context) ([]string, error) {
	return call(ctx, m, func(c hiveClient) ([]string, error) { return c.GetAllDatabases(ctx) })
}

func (m *metastore) GetDatabase(ctx context.Context, name string) (*hms.Database, error) {
	return call(ctx, m, func(c hiveClient) (*hms.Database, error) { return c.GetDatabase(ctx, name) })
}

func (m *metastore) CreateDatabase(ctx context.Context, db *hms.Database) error {
	return m.do(ctx, func(c hiveClient) error { return c.CreateDatabase(ctx, db) })
}

// GetTable uses get_table_req: Hive 4.0.1 has removed get_table.
func (m *metastore) GetTable(ctx context.Context, db, name string) (*hms.Table, error) {
	request := hms.NewGetTableRequest()
	request.DbName, request.TblName = db, name
	r, err := call(ctx, m, func(c hiveClient) (*hms.GetTableResult_, error) { return c.GetTableReq(ctx, request) })
	if err != nil {
		return nil, err
	}
	return r.Table, nil
}

func (m *metastore) CreateTable(ctx context.Context, tbl *hms.Table) error {
	tbl.Owner, tbl.OwnerType, tbl.WriteId = hiveAgent, hms.PrincipalType_USER, -1
	return m.do(ctx, func(c hiveClient) error { return c.CreateTable(ctx, tbl) })
}

// AlterTable commits. Hive 2.3.10 and 4 compare the metadata location in the same transaction.
// Other versions ignore the expected value: there the heartbeat proves that the lock is still held.
func (m *metastore) AlterTable(ctx context.Context, db, name string, tbl *hms.Table) error {
	// The offsets may exceed the metastore's column. The table's metadata file has them.
	maps.DeleteFunc(tbl.Parameters, func(key, _ string) bool { return strings.HasPrefix(key, summaryKey) })
	return m.do(ctx, func(c hiveClient) error {
		if err := c.Heartbeat(ctx, &hms.HeartbeatRequest{Lockid: &m.lock}); err != nil {
			return fmt.Errorf("cannot renew the lock of the table: %w", err)
		}
		return c.AlterTableWithEnvironmentContext(ctx, db, name, tbl, &hms.EnvironmentContext{
			Properties: map[string]string{
				"expected_parameter_key":   hive.MetadataLocationKey,
				"expected_parameter_value": tbl.Parameters[hive.PreviousMetadataLocationKey],
				"DO_NOT_UPDATE_STATS":      "true",
			},
		})
	})
}

// Lock requests a lock. If it must wait, it releases the locks of dead tasks: a metastore without
// housekeeping threads would keep them for ever.
func (m *metastore) Lock(ctx context.Context, request *hms.LockRequest) (*hms.LockResponse, error) {
	request.User, request.AgentInfo = hiveAgent, hiveAgent
	request.Hostname, _ = os.Hostname() // only for people
	part := request.Component[0]
	part.Dbname, part.Tablename = strings.ToLower(part.Dbname), new(strings.ToLower(part.GetTablename()))
	part.OperationType = hms.DataOperationType_NO_TXN
	return call(ctx, m, func(c hiveClient) (*hms.LockResponse, error) {
		r, err := c.Lock(ctx, request)
		if err != nil {
			return nil, err
		}
		if m.lock = r.Lockid; r.State == hms.LockState_WAITING {
			m.releaseAbandoned(ctx, c, part)
		}
		return r, nil
	})
}

// releaseAbandoned ignores errors: the commit then fails for lack of the lock, and tries again.
func (m *metastore) releaseAbandoned(ctx context.Context, c hiveClient, part *hms.LockComponent) {
	all, err := c.ShowLocks(ctx, &hms.ShowLocksRequest{Dbname: &part.Dbname, Tablename: part.Tablename})
	if err != nil {
		return
	}
	var now int64 // by the metastore's clock
	for _, l := range all.Locks {
		if l.Lockid == m.lock {
			now = l.Lastheartbeat
		}
	}
	for _, l := range all.Locks {
		if l.GetAgentInfo() == hiveAgent && now-l.Lastheartbeat > abandonedAfter.Milliseconds() {
			_ = c.Unlock(ctx, &hms.UnlockRequest{Lockid: l.Lockid})
		}
	}
}

func (m *metastore) CheckLock(ctx context.Context, id int64) (*hms.LockResponse, error) {
	return call(ctx, m, func(c hiveClient) (*hms.LockResponse, error) {
		return c.CheckLock(ctx, &hms.CheckLockRequest{Lockid: id})
	})
}

func (m *metastore) Unlock(ctx context.Context, id int64) error {
	return m.do(ctx, func(c hiveClient) error { return c.Unlock(ctx, &hms.UnlockRequest{Lockid: id}) })
}

// refusedByHive reports an invalid name or column.
func refusedByHive(err error) bool {
	_, ok := errors.AsType[*hms.InvalidObjectException](err)
	return ok
}
