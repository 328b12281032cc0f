// Package xlsx reads the stored values of an Excel workbook, row by row.
//
// It does not use excelize, whose version 2.11 returns wrong values without an error:
//   - It hides the range of an array formula, so a missing result is 0 (TestUncomputedFormulas).
//   - It drops escaped emoji, and returns an empty text for a missing shared string (TestRows).
//   - It gives a plain number the date format of its column (TestNumberInColumnOfDates).
//   - It ignores styles and strings in parts with other names (TestRelationshipsNameTheParts).
//
// Its iterator also lacks the cells' types, styles and formulas, and the calls for these load the
// whole sheet. For 500,000 rows of five cells, a task with excelize needed 2,445 MiB and three
// times the processor time. With this package it needed 58 MiB, because large parts of the file
// and of its shared strings are in temporary files.
package xlsx

import (
	"errors"
	"fmt"
	"io"
)

// fileBytesMax bounds a workbook's temporary copy (I8).
const fileBytesMax = 256 << 20

// Workbook is an open file. It is not safe for concurrent use.
type Workbook struct {
	// Sheets lists the worksheets in the order of their tabs.
	Sheets []Sheet

	// file is a copy of the input, because each small read of a bucket would be a request.
	file    spool
	archive *archive
	strings sharedStrings
	formats numberFormats
	// recalculates is true if the file asks Excel to compute all formulas when it opens the file.
	recalculates bool
}

// Sheet describes a worksheet.
type Sheet struct {
	Name    string
	Visible bool
	part    string
}

// Open reads a file of the given size. The workbook calls alive often during long work, and stops
// at its first error.
func Open(r io.Reader, size int64, alive func() error) (*Workbook, error) {
	if size > fileBytesMax {
		return nil, fmt.Errorf("the workbook has more than %d MiB: save it as CSV", fileBytesMax>>20)
	}
	w := &Workbook{}
	size, err := io.CopyBuffer(&w.file, io.LimitReader(r, size), make([]byte, min(size+1, 1<<20)))
	if err == nil {
		w.archive, err = openArchive(&w.file, size, alive)
	}
	if err == nil {
		err = w.readParts()
	}
	if err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// Close removes the temporary files.
func (w *Workbook) Close() {
	w.file.close()
	w.strings.close()
}

// readParts reads the list of sheets, the styles and the shared strings.
func (w *Workbook) readParts() error {
	root, err := w.archive.relationshipsOf("")
	if err != nil {
		return err
	}
	main := root.partOfType("officeDocument", "xl/workbook.xml")
	if !w.archive.has(main) {
		return errNoWorkbook
	}
	related, err := w.archive.relationshipsOf(main)
	if err != nil {
		return err
	}
	if err := w.readSheetList(main, related); err != nil {
		return err
	}
	if name := related.partOfType("styles", "xl/styles.xml"); w.archive.has(name) {
		if err := w.formats.read(w.archive, name); err != nil {
			return err
		}
	}
	if name := related.partOfType("sharedStrings", "xl/sharedStrings.xml"); w.archive.has(name) {
		return w.strings.read(w.archive, name)
	}
	return nil
}

func (w *Workbook) readSheetList(main string, related relationships) error {
	var content struct {
		Properties struct {
			Date1904 bool `xml:"date1904,attr"`
		} `xml:"workbookPr"`
		Calculation struct {
			OnLoad bool `xml:"fullCalcOnLoad,attr"`
		} `xml:"calcPr"`
		Sheets []struct {
			Name  string `xml:"name,attr"`
			State string `xml:"state,attr"`
			ID    string `xml:"id,attr"`
		} `xml:"sheets>sheet"`
	}
	if err := w.archive.unmarshal(main, &content); err != nil {
		return err
	}
	if len(content.Sheets) == 0 {
		return errNoWorkbook
	}
	w.formats.from1904 = content.Properties.Date1904
	w.recalculates = content.Calculation.OnLoad
	parts := map[string]string{}
	for _, r := range related {
		parts[r.ID] = r.Target
	}
	for _, s := range content.Sheets {
		w.Sheets = append(w.Sheets, Sheet{Name: s.Name, Visible: s.State == "" || s.State == "visible", part: parts[s.ID]})
	}
	return nil
}

// HasValues reports whether any cell of a sheet has a value.
func (w *Workbook) HasValues(s Sheet) (bool, error) {
	rows, err := w.Rows(s)
	if err != nil {
		return false, err
	}
	for {
		cells, err := rows.Next()
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil || len(cells) > 0 {
			return err == nil, err
		}
	}
}
