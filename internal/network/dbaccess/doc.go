// Package dbaccess is the way to MySQL, MariaDB and PostgreSQL for sources, sinks and comparisons: directly or through
// an SSH tunnel, with a password that is fetched for each connection. TLS runs inside the tunnel, end to end.
package dbaccess
