package sqldb

// HomeComment is the comment of a table millrace_tables in PostgreSQL whose schema stays the default
// of the sink's sessions, whatever search path the database gets.
const HomeComment = "Millrace keeps this schema first in its search path."
