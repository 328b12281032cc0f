package main

import (
	"slices"
	"strings"
)

// markdownTable formats rows as a table. It leaves out the columns in which no row has a value.
func markdownTable(header []string, rows [][]string) string {
	var filled []int
	for column := range header {
		if slices.ContainsFunc(rows, func(row []string) bool { return row[column] != "" }) {
			filled = append(filled, column)
		}
	}
	var b strings.Builder
	writeRow := func(row []string) {
		for _, column := range filled {
			b.WriteString("| " + row[column] + " ")
		}
		b.WriteString("|\n")
	}
	writeRow(header)
	b.WriteString(strings.Repeat("|---", len(filled)) + "|\n")
	for _, row := range rows {
		writeRow(row)
	}
	return b.String()
}
