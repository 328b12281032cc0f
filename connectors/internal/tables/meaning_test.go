package tables

import (
	"strings"
	"testing"
)

func TestSameMeaning(t *testing.T) {
	groups := []string{
		"", "bigint|bigint(11)|BIGINT(20)|int8", "bigint unsigned|bigint(20) unsigned|bigint(5) unsigned zerofill",
		"int|integer|int(11)", "integer[]", "year|year(4)", "numeric", "numeric(10,2)|decimal(10, 2)", "numeric(10,-2)",
		"decimal|decimal(10)|numeric(10,0)", "real|float", "double|double precision", "varchar(6)",
		"varchar(5)|character varying(5)|varchar(5) COLLATE utf8mb4_bin", "char(5)|character(5)|pg_catalog.bpchar(5)",
		"datetime|timestamp(0) without time zone", "datetime(6)|timestamp without time zone", "text",
		"timestamp(6)|timestamp with time zone", "longtext|" + UnboundedText, "enum('a')", "enum('A')", "bit(1)", "bit(8)",
	}
	for _, first := range groups {
		for _, second := range groups {
			for a := range strings.SplitSeq(first, "|") {
				for b := range strings.SplitSeq(second, "|") {
					if got := SameMeaning(a, b); got != (first == second) {
						t.Errorf("SameMeaning(%q, %q) = %v", a, b, got)
					}
				}
			}
		}
	}
}
