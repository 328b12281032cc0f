// Package mysql is the sql sink's dialect for MySQL and MariaDB. It writes with INSERT statements of
// many rows, or with LOAD DATA. DDL commits, so it runs in a session of its own.
package mysql
