package xlsx

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
)

const (
	namespaces = ` xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"` +
		` xmlns:x="http://schemas.openxmlformats.org/spreadsheetml/2006/main" xmlns:r="` + relations + `"`
	relations = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
)

// relationshipsTo returns a part with relationships. It takes pairs of a type and a target.
func relationshipsTo(pairs ...string) string {
	var list strings.Builder
	for pair := range slices.Chunk(pairs, 2) {
		fmt.Fprintf(&list, `<Relationship Id="%s" Type="%s/%[1]s" Target="%[3]s"/>`, pair[0], relations, pair[1])
	}
	return `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">` +
		list.String() + "</Relationships>"
}

// partsWith returns the parts of a valid workbook with one sheet. Its style 1 is a date, and style
// 2 a duration.
func partsWith(rows, shared string) map[string]string {
	return map[string]string{
		"_rels/.rels": relationshipsTo("officeDocument", "xl/workbook.xml"),
		"xl/workbook.xml": "<workbook" + namespaces +
			`><sheets><sheet name="a" sheetId="1" r:id="worksheet"/></sheets></workbook>`,
		"xl/_rels/workbook.xml.rels": relationshipsTo("worksheet", "/xl/data.xml"),
		"xl/styles.xml": "<styleSheet" + namespaces +
			`><cellXfs><xf/><xf numFmtId="14"/><xf numFmtId="46"/></cellXfs></styleSheet>`,
		`xl\SharedStrings.xml`: "<sst" + namespaces + ">" + shared + "</sst>",
		"xl/data.xml":          "<worksheet" + namespaces + "><sheetData>" + rows + "</sheetData></worksheet>",
	}
}

func workbookWith(rows, shared string) []byte { return zipped(partsWith(rows, shared)) }

func zipped(parts map[string]string) []byte {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for name, content := range parts {
		part, _ := w.CreateHeader(&zip.FileHeader{Name: name})
		io.WriteString(part, content)
	}
	w.Close()
	return b.Bytes()
}

func eachRow(file []byte, visit func([]string)) error {
	book, err := Open(bytes.NewReader(file), int64(len(file)), func() error { return nil })
	if err != nil {
		return err
	}
	defer book.Close()
	rows, err := book.Rows(book.Sheets[0])
	for err == nil {
		var cells []string
		if cells, err = rows.Next(); err == nil {
			visit(cells)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

const sharedSample = `<si><r><t>a</t></r><r><t> b</t></r><rPh><t>hint</t></rPh></si><si/>` +
	`<si><t>_x005F_x0041__xD83D__xDE00_</t></si>`

var rowSamples = map[string]string{
	`<row><c t="s"><v>0</v></c><c t="s"><v>1</v></c><c t="s"><v>2</v></c></row>`:     "a b,,_x0041_😀;",
	`<row r="2"><c r="B2"><f>1+1</f><v>2</v></c><c t="b"><v>0</v></c></row><row/>`:   ";,2,false;;",
	`<row><c s="1"><v>45351</v></c><c s="2"><v>-1.5</v></c><c><v>1E-3</v></c></row>`: "2024-02-29,-36:00:00,0.001;",
	`<x:row><x:c s="1" t="inlineStr"><x:is><x:t>007</x:t></x:is></x:c></x:row>`:      "007;",

	`<row><c><v>3.3000000000000003</v></c><c><v>1.234567890123456E+15</v></c></row>`: "3.3,1234567890123456;",
	`<row><c><f>1-1</f><v>0</v></c><c t="str"><f>""</f><v/></c></row>`:               "0;",

	`<row><c t="s"><v>3</v></c></row>`: `row 1: there is no shared string "3"`,
	`<row><c r="ZZZZ1"/></row>`:        "is outside the sheet",
	`<row r="2000000000"/>`:            "is beyond the last row of a sheet",
}

func TestRows(t *testing.T) {
	for rows, want := range rowSamples {
		got := ""
		err := eachRow(workbookWith(rows, sharedSample), func(cells []string) { got += strings.Join(cells, ",") + ";" })
		if err == nil && got != want || err != nil && !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: got %q, %v; want %q", rows, got, err, want)
		}
	}
}

func expectCells(t *testing.T, parts map[string]string, want ...string) {
	t.Helper()
	var got []string
	err := eachRow(zipped(parts), func(cells []string) { got = append(got, cells...) })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// A column's style applies only to the cells that the file omits.
func TestNumberInColumnOfDates(t *testing.T) {
	parts := partsWith(`<row r="1"><c r="A1"><v>42</v></c></row>`, "")
	parts["xl/data.xml"] = strings.Replace(parts["xl/data.xml"], "<sheetData>",
		`<cols><col min="1" max="1" style="1"/></cols><sheetData>`, 1)
	expectCells(t, parts, "42")
}

func TestRelationshipsNameTheParts(t *testing.T) {
	parts := partsWith(`<row r="1"><c r="A1" s="1"><v>45351</v></c><c r="B1" t="s"><v>0</v></c></row>`,
		"<si><t>a</t></si>")
	parts["xl/styles2.xml"], parts["xl/strings.xml"] = parts["xl/styles.xml"], parts[`xl\SharedStrings.xml`]
	delete(parts, "xl/styles.xml")
	delete(parts, `xl\SharedStrings.xml`)
	parts["xl/_rels/workbook.xml.rels"] = relationshipsTo(
		"worksheet", "data.xml", "styles", "styles2.xml", "sharedStrings", "strings.xml")
	expectCells(t, parts, "2024-02-29", "a")
}

// Excel allows 31 characters, but openpyxl only warns of more.
func TestLongSheetName(t *testing.T) {
	parts := partsWith(`<row r="1"><c r="A1"><v>1</v></c></row>`, "")
	parts["xl/workbook.xml"] = strings.Replace(parts["xl/workbook.xml"], `"a"`, `"`+strings.Repeat("a", 32)+`"`, 1)
	expectCells(t, parts, "1")
}

func TestZipBombIsRefusedUnread(t *testing.T) {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	w.CreateRaw(&zip.FileHeader{Name: "xl/workbook.xml", Method: zip.Deflate, UncompressedSize64: 5 << 30})
	w.Close()
	if err := eachRow(b.Bytes(), nil); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("got %v", err)
	}
}

func TestDamagedValueIsNotReturned(t *testing.T) {
	file := bytes.Replace(workbookWith(`<row><c><v>19.9</v></c></row>`, ""), []byte("19.9"), []byte("91.9"), 1)
	if err := eachRow(file, func(cells []string) { t.Errorf("got %q", cells) }); !errors.Is(err, zip.ErrChecksum) {
		t.Errorf("got %v, want a checksum error", err)
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestMemoryDoesNotGrowWithTheWorkbook(t *testing.T) {
	memoryFor := func(count int) (used int64) {
		var rows, shared strings.Builder
		for i := range count {
			fmt.Fprintf(&rows, `<row><c t="s"><v>%d</v></c></row>`, i)
			fmt.Fprintf(&shared, "<si><t>%0500d</t></si>", i)
		}
		file := workbookWith(rows.String(), shared.String())
		rows.Reset()
		shared.Reset()
		before, read := heapBytes(), 0
		err := eachRow(file, func(cells []string) {
			if cells[0] != fmt.Sprintf("%0500d", read) {
				t.Fatalf("row %d is %q", read, cells)
			}
			if read++; read == count {
				used = heapBytes() - before
			}
		})
		if err != nil || read != count {
			t.Fatalf("read %d of %d rows: %v", read, count, err)
		}
		runtime.KeepAlive(file)
		return used
	}
	if small, large := memoryFor(7_000), memoryFor(70_000); large > 2*small {
		t.Errorf("ten times the rows need %d bytes instead of %d", large, small)
	}
}

func FuzzRows(f *testing.F) {
	for rows := range rowSamples {
		f.Add(rows, sharedSample)
	}
	f.Fuzz(func(t *testing.T, rows, shared string) {
		_ = eachRow(workbookWith(rows, shared), func(cells []string) {
			if len(cells) > columnsMax {
				t.Fatalf("a row has %d cells", len(cells))
			}
		})
	})
}
