// Package postgres is the sql sink's dialect for PostgreSQL. It writes many rows with COPY, and few
// rows of many tables with a pipeline of prepared statements. DDL is part of the transaction.
package postgres
