package xlsx

import (
	"archive/zip"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"strings"

	"golang.org/x/net/html/charset"
)

// Bounds after decompression (I8). An element is a row, a shared string, or a part without cells.
const (
	archiveBytesMax = 4 << 30
	elementBytesMax = 256 << 20
)

var (
	errNoWorkbook = errors.New("the file is damaged, encrypted or not an .xlsx workbook: " +
		"save it as .xlsx without a password")
	errTooLarge = errors.New("the workbook is too large after decompression: save its sheet as CSV")
)

// archive gives access to the parts of a workbook, which are XML files in a ZIP archive.
type archive struct {
	parts map[string]*zip.File
	alive func() error
}

func openArchive(r io.ReaderAt, size int64, alive func() error) (*archive, error) {
	files, err := zip.NewReader(r, size)
	if err != nil {
		return nil, errNoWorkbook
	}
	a := &archive{parts: map[string]*zip.File{}, alive: alive}
	var total uint64
	for _, f := range files.File {
		total += min(f.UncompressedSize64, archiveBytesMax+1)
		if total > archiveBytesMax {
			return nil, errTooLarge
		}
		a.parts[normalizeName(f.Name)] = f
	}
	return a, nil
}

// normalizeName evens out the spellings of a part's name by different programs.
func normalizeName(name string) string {
	return strings.ToLower(path.Clean("/" + strings.ReplaceAll(name, `\`, "/")))
}

func (a *archive) has(name string) bool { return a.parts[normalizeName(name)] != nil }

// open returns a part's decoder, which needs no closing. It first verifies the checksum, so that
// no damaged value is returned.
func (a *archive) open(name string) (*part, error) {
	file := a.parts[normalizeName(name)]
	if file == nil {
		return nil, fmt.Errorf("the workbook is damaged: it lacks its part %q", name)
	}
	p := &part{name: file.Name, alive: a.alive, allowance: math.MaxInt64}
	var err error
	p.content, err = file.Open()
	if err == nil {
		_, err = io.Copy(io.Discard, p)
	}
	if err == nil {
		p.content, err = file.Open()
	}
	if err != nil {
		return nil, p.explain(err)
	}
	p.allowance = elementBytesMax
	p.Decoder = xml.NewDecoder(p)
	p.CharsetReader = charset.NewReaderLabel
	return p, nil
}

// unmarshal decodes a whole part.
func (a *archive) unmarshal(name string, into any) error {
	p, err := a.open(name)
	if err != nil {
		return err
	}
	err = p.Decode(into)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return p.explain(err)
}

// relationships lists the parts to which a part refers.
type relationships []struct {
	ID     string `xml:"Id,attr"`
	Type   string `xml:"Type,attr"`
	Target string `xml:"Target,attr"`
}

// relationshipsOf returns the relationships of a part, or for "" those of the archive. Their
// targets are complete names.
func (a *archive) relationshipsOf(name string) (relationships, error) {
	directory, file := path.Split(name)
	list := directory + "_rels/" + file + ".rels"
	if !a.has(list) {
		return nil, nil
	}
	var content struct {
		All relationships `xml:"Relationship"`
	}
	err := a.unmarshal(list, &content)
	for i, r := range content.All {
		target := strings.ReplaceAll(r.Target, `\`, "/")
		if !path.IsAbs(target) {
			target = directory + target
		}
		content.All[i].Target = target
	}
	return content.All, err
}

// partOfType returns the name of the first part of a type, or else the usual name.
func (all relationships) partOfType(kind, usual string) string {
	for _, r := range all {
		if path.Base(r.Type) == kind {
			return r.Target
		}
	}
	return usual
}

// part decodes one file of the archive.
type part struct {
	*xml.Decoder
	name    string
	content io.Reader
	alive   func() error
	// allowance counts the bytes that the current element may still have.
	allowance int64
}

// Read supplies the decoder.
func (p *part) Read(b []byte) (int, error) {
	if err := p.alive(); err != nil {
		return 0, err
	}
	if p.allowance < 0 {
		return 0, errTooLarge
	}
	n, err := p.content.Read(b)
	p.allowance -= int64(n)
	return n, err
}

// explain adds the part's name to an error of its content.
func (p *part) explain(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, errTooLarge) {
		return err
	}
	return fmt.Errorf("the workbook's part %s is damaged: %w", p.name, err)
}

// find advances to the next element with a name. It returns io.EOF at the end of the part.
func (p *part) find(name string) (xml.StartElement, error) {
	p.allowance = elementBytesMax
	for {
		token, err := p.Token()
		if err != nil {
			return xml.StartElement{}, err
		}
		if start, ok := token.(xml.StartElement); ok && start.Name.Local == name {
			return start, nil
		}
	}
}

// eachChild reads to the end of the current element. visit must read to the end of each child.
func (p *part) eachChild(visit func(xml.StartElement) error) error {
	for {
		token, err := p.Token()
		if err != nil {
			return err
		}
		switch token := token.(type) {
		case xml.StartElement:
			if err := visit(token); err != nil {
				return err
			}
		case xml.EndElement:
			return nil
		}
	}
}

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name && a.Name.Space == "" {
			return a.Value
		}
	}
	return ""
}
