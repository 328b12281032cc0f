package filestream

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// sink is a task.
type sink struct {
	file    *os.File
	regular bool
	lines   []byte // whole ones that are not written yet
}

var _ connectors.SinkTask = (*sink)(nil)

// Open implements connectors.SinkTask.
func (s *sink) Open(_ context.Context, tc connectors.TaskContext) error {
	v, problems := sinkSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	path := v.String(File)
	if path == "" {
		s.file = os.Stdout
		return nil
	}
	var err error
	if s.file, err = os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o644); err != nil {
		return fmt.Errorf("%s: %w", File, err)
	}
	st, err := s.file.Stat()
	if err != nil {
		return err
	}
	s.regular = st.Mode().IsRegular()
	if end := make([]byte, 1); s.regular && st.Size() > 0 {
		if _, err := s.file.ReadAt(end, st.Size()-1); err == nil && end[0] != '\n' { // a disk was full, or a machine went down
			s.lines = append(s.lines, '\n')
		}
	}
	return nil
}

// Put implements connectors.SinkTask.
func (s *sink) Put(_ context.Context, records []record.Record) error {
	var blames []error
	before := len(s.lines)
	for i := range records {
		if _, ok := records[i].Value.(*record.ChangeEvent); ok {
			blames = append(blames, &connectors.RecordError{Index: i, Err: configdef.Errorf(
				"the value is a change event, which this sink cannot write: set %s=string to write the message as text",
				configdef.Ref("value.converter"))})
			continue
		}
		s.lines = append(record.AppendText(s.lines, records[i].Value), '\n')
	}
	if len(blames) > 0 {
		s.lines = s.lines[:before]
		return errors.Join(blames...)
	}
	if len(s.lines) < batchBytes {
		return nil
	}
	return s.write()
}

// write writes the lines in one piece, so that those of other tasks are not torn.
func (s *sink) write() error {
	if len(s.lines) == 0 {
		return nil
	}
	_, err := s.file.Write(s.lines)
	s.lines = s.lines[:0]
	return connectors.Retriable(err)
}

// Flush implements connectors.SinkTask.
func (s *sink) Flush(context.Context) error {
	if err := s.write(); err != nil || !s.regular {
		return err
	}
	return connectors.Retriable(s.file.Sync())
}

// Close implements connectors.SinkTask.
func (s *sink) Close() error {
	if s.file == nil || s.file == os.Stdout {
		return nil
	}
	return s.file.Close()
}
