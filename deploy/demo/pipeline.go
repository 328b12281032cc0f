package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// moreTables give the pipeline a table with a key, one without a key, and an empty one.
var moreTables = []string{
	"CREATE TABLE customers (id int PRIMARY KEY, name varchar(40))",
	"INSERT INTO customers SELECT DISTINCT customer_id, CONCAT('Customer ', customer_id) FROM orders",
	"CREATE TABLE visits (page varchar(40))",
	"INSERT INTO visits VALUES ('/'), ('/'), ('/cart')",
	"CREATE TABLE refunds (id int PRIMARY KEY, amount decimal(10,2))",
}

// migration changes the schema under the running pipeline.
var migration = []string{
	"ALTER TABLE customers CHANGE name full_name varchar(80)",
	"CREATE TABLE coupons (id int PRIMARY KEY, code varchar(10))",
	"INSERT INTO coupons VALUES (1, 'WELCOME')",
}

// commandLine runs millrace against a node.
type commandLine struct{ bin, url string }

// run prints a command, and then its output.
func (c commandLine) run(ctx context.Context, line string) error {
	fmt.Printf("$ millrace %s\n", line)
	cmd := exec.CommandContext(ctx, c.bin, strings.Fields(strings.ReplaceAll(line, "'", ""))...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "MILLRACE_URL="+c.url), os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("millrace %s: %w", line, err)
	}
	return nil
}

func (s *databaseShop) execute(ctx context.Context, statements []string) error {
	for _, statement := range statements {
		if _, err := s.db.ExecContext(ctx, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	return nil
}

func (s *databaseShop) startPipeline(ctx context.Context, cli commandLine) error {
	title("a pipeline copies the whole database")
	server := fmt.Sprintf("mysql://%s:${env:DEMO_DB_PASSWORD}@127.0.0.1:%d", user, s.server.port)
	create := fmt.Sprintf("pipeline create copy --from '%s/shop' --to '%[1]s/shop_copy' --wait", server)
	if err := cli.run(ctx, create); err != nil {
		return err
	}
	title("the shop changes its schema")
	fmt.Println("  " + strings.Join(migration, "\n  "))
	return s.execute(ctx, migration)
}

// checkPipeline lets the cluster compare all tables, and also compares the changed ones itself.
func (s *databaseShop) checkPipeline(ctx context.Context, cli commandLine) error {
	for _, verb := range []string{"wait", "verify", "status"} {
		if err := cli.run(ctx, "pipeline "+verb+" copy"); err != nil {
			return err
		}
	}
	for _, table := range []string{"orders", "customers", "coupons"} {
		want, err := read(ctx, s.db, "SELECT * FROM shop."+table)
		if err != nil {
			return err
		}
		got, err := read(ctx, s.db, "SELECT * FROM shop_copy."+table)
		if err != nil {
			return err
		}
		if diff := differences(want, got); len(diff) > 0 {
			return fmt.Errorf("NOT equal, %d differences in shop_copy.%s, such as %s", len(diff), table, diff[0])
		}
	}
	return nil
}
