package filesource

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/endpoint"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/versioned"
)

// DeliveryTraits implements versioned.Source.
func (*source) DeliveryTraits(config map[string]string) (traits versioned.Traits) {
	if !endpoint.HasDefault(config, Cleanup, cleanNone) {
		traits.Obstacle = Cleanup + "=" + config[Cleanup]
	}
	return traits
}

// OpenDeliveries implements versioned.Source.
func (s *source) OpenDeliveries(ctx context.Context, tc connectors.SourceContext) (versioned.Reader, error) {
	s.FollowFor(versioned.Table{Once: true})
	if err := s.configure(ctx, tc); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return &wholeFiles{source: s}, nil
}

// wholeFiles reads each file from its beginning, and stores no position.
type wholeFiles struct {
	*source
	listed map[string]found
}

// Interval implements versioned.Reader.
func (w *wholeFiles) Interval() time.Duration { return w.interval }

// Parts implements versioned.Reader.
func (w *wholeFiles) Parts(ctx context.Context) (parts []versioned.Part, _ error) {
	all, err := w.listFiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list the files: %w", err)
	}
	w.listed = map[string]found{}
	for _, f := range all {
		w.listed[f.name] = f
		parts = append(parts, versioned.Part{
			Name: f.name, Version: versionOf(f), ChangedMS: f.changed.UnixMilli(),
			Writing: !w.whole(f) || settledCTime(f.ctime, time.Now()) != f.ctime,
		})
	}
	return parts, nil
}

func versionOf(f found) string {
	if f.tag != "" {
		return f.tag
	}
	return fmt.Sprint(f.inode, f.size, f.changed.UnixNano(), f.ctime)
}

// Read implements versioned.Reader.
func (w *wholeFiles) Read(ctx context.Context, part versioned.Part, emit func([]record.Record) error) error {
	f := w.listed[part.Name]
	var p position
	send := func(ctx context.Context, b *connectors.Batch) error {
		if isLast := p.Time != 0; isLast || f.tag == "" { // each request to a bucket costs money
			now, err := w.place.stat(ctx, f.name)
			if err != nil {
				return err
			}
			if versionOf(now) != part.Version {
				return fs.ErrNotExist
			}
		}
		return emit(b.Records)
	}
	err := w.read(ctx, f, &p, &progress{}, send)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && p.Time == 0:
		return versioned.ErrChanged
	case err != nil:
		return fmt.Errorf("%s: %w", f.name, err)
	}
	return nil
}
