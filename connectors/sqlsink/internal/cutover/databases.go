package cutover

import "context"

// Databases are the two sides of a cut-over.
type Databases struct{ Source, Target *Pool }

func (c Databases) sameDialect() bool { return c.Source.Postgres == c.Target.Postgres }

// ChangesEngine reports whether source and target differ in engine. MySQL and MariaDB count as two.
func (c Databases) ChangesEngine(ctx context.Context) (bool, error) {
	if c.Source.Postgres || c.Target.Postgres {
		return c.Source.Postgres != c.Target.Postgres, nil
	}
	var mariaDB [2]bool
	for i, d := range []*Pool{c.Source, c.Target} {
		if err := d.QueryRowContext(ctx, "SELECT VERSION() LIKE '%MariaDB%'").Scan(&mariaDB[i]); err != nil {
			return false, err
		}
	}
	return mariaDB[0] != mariaDB[1], nil
}

// hasOneEngine is sameDialect, but also tells MariaDB from MySQL.
func (c Databases) hasOneEngine(ctx context.Context) (bool, error) {
	other, err := c.ChangesEngine(ctx)
	return !other && err == nil, err
}
