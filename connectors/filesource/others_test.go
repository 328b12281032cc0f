package filesource

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/format"

	"github.com/millrace/millrace/connectors/record"
)

func fixture(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// testdata/others.py has written the files. A new task reads each record.
func TestFilesOfOthers(t *testing.T) {
	t.Parallel()
	orders := []string{
		`{"id":"1234567890123456","price":"19.99","day":"2024-02-29","at":"2024-02-29 23:59:59.123","clock":"23:59:59.123","took":"36:00:00","paid":"true","zip":"01234"}`,
		`{"id":"2","price":"0.0000001","day":"2024-02-29 23:59:59.123","at":null,"clock":null,"took":"01:00:00","paid":null,"zip":null}`,
	}
	for name, want := range map[string][]string{
		"nested.parquet": {
			`{"half":1.5,"items":[{"sku":"a","price":"1.50"},null],"grid":[[1,null],[]],"days":{"1":"2024-02-29"}}`,
			`{"half":null,"items":[],"grid":[null],"days":{}}`,
			`{"half":-0.25,"items":null,"grid":[[3]],"days":null}`,
		},
		"xz.avro": {`{"id":1}`, `{"id":2}`}, "rows.csv.xz": {`{"id":"1"}`, `{"id":"2"}`},
		"orders.xlsx": orders, "orders-1904.xlsx": orders,
	} {
		if diff := cmp.Diff(want, texts(all(t, name, string(fixture(t, name)), 1))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// oldLZ4 writes the deprecated codec LZ4, in Hadoop's format or as a single block.
type oldLZ4 struct {
	compress.Codec
	hadoop bool
}

func (oldLZ4) CompressionCodec() format.CompressionCodec { return format.Lz4 }

func (c oldLZ4) Encode(dst, src []byte) ([]byte, error) {
	if !c.hadoop {
		return c.Codec.Encode(dst, src)
	}
	dst = binary.BigEndian.AppendUint32(dst[:0], uint32(len(src)))
	for _, half := range [][]byte{src[:len(src)/2], src[len(src)/2:]} {
		block, err := c.Codec.Encode(nil, half)
		if err != nil {
			return nil, err
		}
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(block))), block...)
	}
	return dst, nil
}

func withOldLZ4(t testing.TB, hadoop bool, version int) []byte {
	t.Helper()
	type row struct {
		ID   int64   `parquet:"id"`
		Name *string `parquet:"name,dict"`
	}
	var b bytes.Buffer
	err := parquet.Write(&b, []row{{1, new("a")}, {2, nil}, {3, new("a")}}, parquet.MaxRowsPerRowGroup(2),
		parquet.Compression(oldLZ4{&parquet.Lz4Raw, hadoop}), parquet.DataPageVersion(version))
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestParquetWithOldLZ4(t *testing.T) {
	t.Parallel()
	want := []string{`{"id":1,"name":"a"}`, `{"id":2,"name":null}`, `{"id":3,"name":"a"}`}
	for i := range 4 {
		if diff := cmp.Diff(want, texts(all(t, "a.parquet", string(withOldLZ4(t, i < 2, 1+i%2)), 1))); diff != "" {
			t.Errorf("file %d (-want +got):\n%s", i, diff)
		}
	}
}

// editedOrders returns orders.xlsx with another content of one part.
func editedOrders(t testing.TB, part string, edit func(string) string) []byte {
	t.Helper()
	book := fixture(t, "orders.xlsx")
	from, _ := zip.NewReader(bytes.NewReader(book), int64(len(book)))
	var b bytes.Buffer
	to := zip.NewWriter(&b)
	for _, f := range from.File {
		if f.Name != part {
			to.Copy(f)
			continue
		}
		r, _ := f.Open()
		text, _ := io.ReadAll(r)
		w, _ := to.CreateHeader(&zip.FileHeader{Name: part})
		io.WriteString(w, edit(string(text)))
	}
	to.Close()
	return b.Bytes()
}

const ordersSheet = "xl/worksheets/sheet2.xml"

func TestWorkbookErrors(t *testing.T) {
	t.Parallel()
	visible := editedOrders(t, "xl/workbook.xml", strings.NewReplacer(` state="hidden"`, "").Replace)
	cut := editedOrders(t, ordersSheet, func(s string) string { return s[:strings.Index(s, `<row r="6"`)] })
	for says, c := range map[string]struct {
		book  []byte
		sheet string
	}{
		`of ["Orders" "Lists"]`: {visible, ""},
		`has no sheet "x"`:      {visible, "x"},
		"sheet2.xml is damaged": {cut, ""},
		"not an .xlsx workbook": {[]byte(people), ""},
	} {
		values := all(t, "a.xlsx", string(c.book), 10, Sheet, c.sheet)
		if bad, ok := values[0].(*record.Unreadable); !ok || !strings.Contains(bad.Err.Error(), says) {
			t.Errorf("%s: %v", says, values[0])
		}
	}
	for sheet, rows := range map[string]int{"orders": 2, "Empty": 0} {
		if got := texts(all(t, "a.xlsx", string(visible), 10, Sheet, sheet)); len(got) != rows {
			t.Errorf("sheet %s: %q", sheet, got)
		}
	}
}

// Libraries save 0 or nothing as a formula's result. Neither may arrive as the cell's value.
func TestUncomputedFormulas(t *testing.T) {
	t.Parallel()
	const bad, second = "uncomputed", `{"id":"2","total":"0"}`
	for name, want := range map[string][]string{
		"formulas-xlsxwriter.xlsx": {bad, second, bad, bad, `{"id":"5","total":"0"}`},
		"formulas-openpyxl.xlsx":   {bad, second},
	} {
		values := all(t, name, string(fixture(t, name)), 1)
		got := texts(values)
		for i, v := range values {
			if row, ok := v.(*record.Unreadable); ok && errors.Is(row.Err, errUncomputed) {
				got[i] = bad
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// FuzzSheet reads any XML as a sheet.
func FuzzSheet(f *testing.F) {
	editedOrders(f, ordersSheet, func(s string) string { f.Add(s); return s })
	f.Fuzz(func(t *testing.T, sheet string) {
		book := editedOrders(t, ordersSheet, func(string) string { return sheet })
		c := &heard{content: memory{bytes.NewReader(book)}, tell: func(int64) {}, alive: func() error { return nil }}
		j := &job{source: &source{log: slog.New(slog.DiscardHandler)}, size: int64(len(book)), c: c}
		j.p = &position{}
		r, err := j.openSheet()
		if err != nil {
			return
		}
		defer r.close()
		for err == nil {
			_, err = r.next()
		}
	})
}

func FuzzOldLZ4(f *testing.F) {
	page, _ := oldLZ4{&parquet.Lz4Raw, true}.Encode(nil, []byte(people))
	f.Add(page, uint16(len(people)))
	f.Fuzz(func(_ *testing.T, page []byte, size uint16) { decodeOldLZ4(make([]byte, size), page) })
}
