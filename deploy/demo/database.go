package main

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

var createCustomers = []string{
	"CREATE TABLE customers (id int PRIMARY KEY, name varchar(40), email varchar(40) NOT NULL, phone varchar(32))",
	`INSERT INTO customers SELECT customer_id, CONCAT('Customer ', customer_id), MIN(email), MIN(phone)
		FROM orders GROUP BY customer_id`,
}

var migration = []string{
	"ALTER TABLE orders ADD currency char(3) NOT NULL DEFAULT 'EUR'",
	"ALTER TABLE customers CHANGE name full_name varchar(80)",
}

// databaseShop has the tables orders and customers. Its copy is another database of the server.
type databaseShop struct {
	*shop.Shop
	port int
	db   *sql.DB
}

func newDatabaseShop(ctx context.Context, server *server) (*databaseShop, error) {
	db, err := server.open("shop")
	if err != nil {
		return nil, err
	}
	orders, err := shop.Create(ctx, db, initialOrders)
	if err != nil {
		return nil, err
	}
	for _, statement := range createCustomers {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return nil, fmt.Errorf("create the customers: %w", err)
		}
	}
	return &databaseShop{orders, server.port, db}, nil
}

func (s *databaseShop) endpoints() (from, to string) {
	server := fmt.Sprintf("mysql://%s:${env:DB_PASSWORD}@127.0.0.1:%d", user, s.port)
	return server + "/shop", server + "/shop_copy"
}

func (s *databaseShop) changeSchema(ctx context.Context) error {
	for _, statement := range migration {
		say("%s", statement)
		if _, err := s.db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

func (s *databaseShop) readRows(ctx context.Context) (want, got rows, err error) {
	want, got = rows{}, rows{}
	for _, table := range []string{"orders", "customers"} {
		// The server computes the expected hash, which replaces the first column named email.
		err := s.query(ctx, "SELECT *, SHA2(email, 256) AS email FROM shop."+table, func(row map[string]string) {
			delete(row, "phone")
			want[table+" "+row["id"]] = fmt.Sprintf("%q", row)
		})
		if err != nil {
			return nil, nil, err
		}
		err = s.query(ctx, "SELECT * FROM shop_copy."+table, func(row map[string]string) {
			got[table+" "+row["id"]] = fmt.Sprintf("%q", row)
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return want, got, nil
}

// query calls visit with each row, as text by column. NULL is \N.
func (s *databaseShop) query(ctx context.Context, statement string, visit func(row map[string]string)) error {
	result, err := s.db.QueryContext(ctx, statement)
	if err != nil {
		return fmt.Errorf("%s: %w", statement, err)
	}
	defer result.Close()
	names, err := result.Columns()
	if err != nil {
		return err
	}
	values, pointers := make([]sql.NullString, len(names)), make([]any, len(names))
	for i := range values {
		pointers[i] = &values[i]
	}
	for result.Next() {
		if err := result.Scan(pointers...); err != nil {
			return err
		}
		row := map[string]string{}
		for i, value := range values {
			row[names[i]] = `\N`
			if value.Valid {
				row[names[i]] = value.String
			}
		}
		visit(row)
	}
	return result.Err()
}
