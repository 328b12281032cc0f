package mysql

import "context"

// FreeConnections implements sqldb.Database. It needs no privilege: each user sees its own sessions.
func (m *mysqlDatabase) FreeConnections(ctx context.Context) (int, error) {
	var name string
	var all, allMax, own, ownMax int
	if err := m.db.QueryRowContext(ctx, "SHOW GLOBAL STATUS LIKE 'Threads_connected'").Scan(&name, &all); err != nil {
		return 0, err
	}
	const limits = "SELECT @@max_connections, @@max_user_connections, COUNT(*) FROM information_schema.processlist " +
		"WHERE user=SUBSTRING_INDEX(USER(), '@', 1)"
	if err := m.db.QueryRowContext(ctx, limits).Scan(&allMax, &ownMax, &own); err != nil {
		return 0, err
	}
	if ownMax > 0 {
		return min(allMax-all, ownMax-own), nil
	}
	return allMax - all, nil
}
