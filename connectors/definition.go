package connectors

// TableDefinition is a table's declaration at the source. Its names are those before routers, transforms and functions.
// Table events store it as JSON.
type TableDefinition struct {
	// ID stays the same when the table is renamed. It is unique among the tables of one source connector.
	ID string `json:"id,omitempty"`
	// Dialect is the SQL dialect of types and expressions: mysql or postgres. It is empty for other sources.
	Dialect string `json:"dialect,omitempty"`
	// Zone is record.Table.Zone.
	Zone        string             `json:"zone,omitempty"`
	Columns     []ColumnDefinition `json:"columns,omitempty"`
	Indexes     []Index            `json:"indexes,omitempty"`
	ForeignKeys []ForeignKey       `json:"foreign_keys,omitempty"`
	// Irreplaceable means that a reload may not bring the rows back, so no change of a copy may lose them.
	Irreplaceable bool `json:"irreplaceable,omitempty"`
	// Design has the options, indexes and views of a MongoDB collection, as BSON in base64. It is empty
	// if they are unknown.
	Design string `json:"design,omitempty"`
}

// ColumnDefinition is a column's declaration at the source.
type ColumnDefinition struct {
	// ID stays the same when the column is renamed or gets another type. A table never uses an ID for a second column.
	// It is 0 if the source does not track columns.
	ID   int    `json:"id,omitempty"`
	Name string `json:"name"`
	// Type is in the source's dialect. It ends in "COLLATE x" for a MySQL key column that distinguishes case.
	Type    string `json:"type"`
	NotNull bool   `json:"not_null,omitempty"`
	// Default is an SQL expression, so text has its quotes. It is empty if the column has no default.
	Default string `json:"default,omitempty"`
	// AutoIncrement is set for AUTO_INCREMENT, serial and identity columns.
	AutoIncrement bool `json:"auto_increment,omitempty"`
	// Generated is the SQL expression of a generated column.
	Generated string `json:"generated,omitempty"`
	// Collation is record.Column.Collation. It is empty if it is unknown.
	Collation string `json:"collation,omitempty"`
}

// Index is an index, a unique constraint or the primary key.
type Index struct {
	Name    string   `json:"name"`
	Columns []string `json:"columns,omitempty"`
	Primary bool     `json:"primary,omitempty"`
	Unique  bool     `json:"unique,omitempty"`
	// SQL is the source's declaration of an index that Columns cannot describe, such as one with an expression, a
	// prefix length or a condition.
	SQL string `json:"sql,omitempty"`
}

// ForeignKey is a reference to the rows of a parent table.
type ForeignKey struct {
	Name    string   `json:"name"`
	Columns []string `json:"columns"`
	// Parent is the referenced table, as schema.name.
	Parent        string   `json:"parent"`
	ParentColumns []string `json:"parent_columns"`
	// OnDelete and OnUpdate are CASCADE, SET NULL, SET DEFAULT or RESTRICT. Empty means NO ACTION.
	OnDelete string `json:"on_delete,omitempty"`
	OnUpdate string `json:"on_update,omitempty"`
	Deferred bool   `json:"deferred,omitempty"`
	// Unlogged is set if the source's log lacks the changes that OnDelete and OnUpdate make.
	Unlogged bool `json:"unlogged,omitempty"`
}
