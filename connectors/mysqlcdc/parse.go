package mysqlcdc

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pingcap/tidb/pkg/parser"
	"github.com/pingcap/tidb/pkg/parser/ast"
	pcharset "github.com/pingcap/tidb/pkg/parser/charset"
	_ "github.com/pingcap/tidb/pkg/parser/test_driver" // the parser's values
)

// parse has TiDB's parser read the statement. It knows MySQL's grammar and much of MariaDB's. What it can't read is
// tried again without what does not matter for columns; then it
// is an error.
func (s *statement) parse() ([]ast.StmtNode, error) {
	var tokens []token
	c := newCursor(s.sql, s.db, s.dialect)
	for c.skipSettings(); c.at.kind != tokenEnd; c.step() {
		if s.realAsFloat && c.at.is("REAL") {
			c.at.text = "FLOAT"
		}
		tokens = append(tokens, c.at)
	}
	if n := len(tokens); n > 2 && tokens[n-2].is("START") && tokens[n-1].is("TRANSACTION") {
		// so MySQL ends a CREATE TABLE … SELECT in its log, where the rows follow in the same transaction
		tokens = tokens[:n-2]
	}
	tokens = knownCollations(tokens)
	if s.ddlType != "" && slices.ContainsFunc(tokens, func(t token) bool { return t.is(national...) }) {
		tokens = essential(tokens) // the parser forgets the character set of such a column
	}
	nodes, err := parseText(textOf(tokens))
	if err != nil && s.ddlType != "" {
		if again, err := parseText(textOf(essential(tokens))); err == nil {
			return again, nil
		}
	}
	return nodes, err
}

// knownCollations replaces collations that the parser need not know, for only their character sets matter. One that
// goes with any character set tells nothing.
func knownCollations(in []token) []token {
	out := make([]token, 0, len(in))
	for i := 0; i < len(in); i++ {
		name := i + 1
		if name < len(in) && in[name].is("=") {
			name++
		}
		if !in[i].is("COLLATE") || name >= len(in) {
			out = append(out, in[i])
			continue
		}
		set, _, _ := strings.Cut(strings.ToLower(in[name].text), "_")
		for _, known := range []string{set + "_bin", set} {
			if _, err := pcharset.GetCollationByName(known); err == nil {
				out = append(out, in[i], token{kind: tokenWord, text: known, gap: true})
				break
			}
		}
		i = name
	}
	return out
}

// allowCharsets has the parser take the character sets that TiDB itself does not support.
var allowCharsets = sync.OnceFunc(func() {
	for name := range strings.FieldsSeq("armscii8 big5 cp1250 cp1251 cp1256 cp1257 cp850 cp852 cp866 cp932 dec8 eucjpms euckr gb18030 gb2312 gbk geostd8 greek hebrew hp8 keybcs2 koi8r koi8u " +
		"latin2 latin5 latin7 macce macroman sjis swe7 tis620 ucs2 ujis utf16 utf16le utf32") {
		if c, err := pcharset.GetCharsetInfo(name); err != nil && c != nil {
			pcharset.AddCharset(c)
		}
	}
})

// parseText makes a panic of the parser an error.
func parseText(sql string) (nodes []ast.StmtNode, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the DDL parser failed: %v", r)
		}
	}()
	allowCharsets()
	nodes, _, err = parser.New().ParseSQL(sql)
	return nodes, err
}
