package xlsx

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// The size of a sheet in Excel.
const (
	rowsMax    = 1 << 20
	columnsMax = 1 << 14
)

// Rows reads a sheet from top to bottom. It is valid until the workbook is closed.
type Rows struct {
	book *Workbook
	part *part
	// returned is the number of the last result of Next. If opened is greater, the decoder is behind
	// the start tag of that row.
	returned, opened int
	ended            bool
	// numbers is the result of Numbers.
	numbers []int
}

// Rows begins to read a sheet.
func (w *Workbook) Rows(s Sheet) (*Rows, error) {
	p, err := w.archive.open(s.part)
	if err != nil {
		return nil, err
	}
	_, err = p.find("sheetData")
	isChart := errors.Is(err, io.EOF)
	if err != nil && !isChart {
		return nil, p.explain(err)
	}
	return &Rows{book: w, part: p, ended: isChart}, nil
}

// Next returns the cells of the next row, up to its last value. An empty row has no cells. After
// the last row, the error is io.EOF.
func (r *Rows) Next() ([]string, error) {
	r.numbers = nil
	if r.returned == r.opened {
		if err := r.openRow(); err != nil {
			return nil, r.part.explain(err)
		}
	}
	r.returned++
	if r.returned < r.opened {
		return nil, nil // the file omits empty rows
	}
	cells, err := r.readCells()
	if err != nil {
		return nil, r.part.explain(fmt.Errorf("row %d: %w", r.opened, err))
	}
	return cells, nil
}

// Numbers returns the indexes of the last row's cells that store a number, which includes dates.
func (r *Rows) Numbers() []int { return r.numbers }

// openRow reads the start tag of the next stored row.
func (r *Rows) openRow() error {
	r.part.allowance = elementBytesMax
	for !r.ended {
		token, err := r.part.Token()
		if err != nil {
			return err
		}
		switch token := token.(type) {
		case xml.EndElement:
			r.ended = token.Name.Local == "sheetData"
		case xml.StartElement:
			if token.Name.Local != "row" {
				continue
			}
			number, _ := strconv.Atoi(attribute(token, "r")) // it is optional
			if number > rowsMax {
				return fmt.Errorf("row %d is beyond the last row of a sheet", number)
			}
			r.opened = max(number, r.opened+1)
			return nil
		}
	}
	return io.EOF
}

func (r *Rows) readCells() (cells []string, err error) {
	column := 0
	err = r.part.eachChild(func(cell xml.StartElement) error {
		if cell.Name.Local != "c" {
			return r.part.Skip()
		}
		column++
		address := attribute(cell, "r")
		if address != "" {
			column = columnOf(address)
		}
		if column < 1 || column > columnsMax {
			return fmt.Errorf("the cell %.20q is outside the sheet", address)
		}
		text, err := r.readValue(cell, column-1)
		if text != "" {
			cells = append(cells, make([]string, max(column-len(cells), 0))...)
			cells[column-1] = text
		}
		return err
	})
	return cells, err
}

// columnOf returns the column's number in an address such as AB12, or 0 if that is invalid.
func columnOf(address string) (column int) {
	for _, letter := range strings.ToUpper(strings.Trim(address, "$0123456789")) {
		if letter < 'A' || letter > 'Z' || column > columnsMax {
			return 0
		}
		column = column*26 + int(letter-'A') + 1
	}
	return column
}

// readValue returns a cell's value as text. For a formula, that is its stored result.
func (r *Rows) readValue(cell xml.StartElement, index int) (string, error) {
	var value string
	var inline *richText
	err := r.part.eachChild(func(child xml.StartElement) error {
		switch child.Name.Local {
		case "v":
			return r.part.DecodeElement(&value, &child)
		case "is":
			return r.part.DecodeElement(&inline, &child)
		}
		return r.part.Skip()
	})
	switch kind := attribute(cell, "t"); {
	case err != nil:
		return "", err
	case inline != nil:
		return inline.String(), nil
	case kind == "s" && value != "":
		return r.book.strings.lookUp(value)
	case kind == "b" && (value == "0" || value == "1"):
		return strconv.FormatBool(value == "1"), nil
	case kind == "" || kind == "n":
		r.numbers = append(r.numbers, index)
		style, _ := strconv.Atoi(attribute(cell, "s"))
		return r.book.formats.format(value, style), nil
	}
	return unescape(value), nil
}
