package main

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// databaseShop keeps the orders in a table. Its connectors also load them into a second database.
type databaseShop struct {
	*shop.Shop
	server *server
	db     *sql.DB
	from   uint64 // every later change must be in the topic
}

func newDatabaseShop(ctx context.Context, o options, server *server, lat *latency) (*databaseShop, error) {
	db, err := server.open("shop")
	if err != nil {
		return nil, err
	}
	s, err := shop.Create(ctx, db, o.rows)
	if err != nil {
		db.Close()
		return nil, err
	}
	s.Committed = lat.committed
	return &databaseShop{Shop: s, server: server, db: db}, nil
}

func (s *databaseShop) connectors(outputs string) (connector, []connector) {
	port := strconv.Itoa(s.server.port)
	first := connector{"shop", s.server.product + " binlog → topic " + ordersTopic, map[string]string{
		"connector.class": "mysql", "topic.prefix": "shop", "database.include.list": "shop",
		"table.include.list": "shop.orders", "database.hostname": "127.0.0.1", "database.port": port,
		"database.user": user, "database.password": "${env:DEMO_DB_PASSWORD}",
	}}
	return first, []connector{{"warehouse", "topics → table warehouse.orders", map[string]string{
		"connector.class": "sql", "tasks.max": "2", "topics": outputs, "table.name.format": "${table}",
		"connection.url": "mysql://" + user + ":${env:DEMO_DB_PASSWORD}@127.0.0.1:" + port + "/warehouse",
	}}}
}

func (s *databaseShop) streaming() { s.from = s.Seq() }

func (s *databaseShop) orders(ctx context.Context) (map[string]row, error) {
	return read(ctx, s.db, "SELECT "+columns+" FROM shop.orders")
}

func (s *databaseShop) check(ctx context.Context, want map[string]row, brokers []string) error {
	err := awaitEqual(ctx, "the warehouse", want, func() (map[string]row, error) {
		return read(ctx, s.db, "SELECT "+columns+", total FROM warehouse.orders")
	})
	if err != nil {
		return err
	}
	fmt.Printf("  table  warehouse.orders  %d rows, each equal to its row of shop.orders after the functions\n", len(want))
	return checkTopic(ctx, s.History(), s.from, brokers)
}
