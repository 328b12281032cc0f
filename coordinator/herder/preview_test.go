package herder

import (
	"context"
	"testing"

	"github.com/millrace/millrace/internal/api/fault"
)

func TestPreviewsAreLimited(t *testing.T) {
	t.Parallel()
	room := make(chan struct{}, 1)
	_, err := inSource(t.Context(), room, nil, func(ctx context.Context) (int, error) {
		_, err := inSource(ctx, room, nil, func(context.Context) (int, error) { return 0, nil })
		if fault.KindOf(err) != fault.Unavailable {
			t.Errorf("a second preview got %v", err)
		}
		return 0, nil
	})
	if err != nil {
		t.Error(err)
	}
	_, err = (&SourcePreviewer{previews: room}).Preview(t.Context(), sinkConfig("a"))
	wantFault(t, err, fault.Invalid)
}
