package cdc

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// EncodeNote packs a value for a note beside the offset.
func EncodeNote(value any) (map[string]any, error) {
	var buf bytes.Buffer
	w := gzip.NewWriter(&buf)
	err := errors.Join(json.NewEncoder(w).Encode(value), w.Close())
	return map[string]any{"gzip": base64.StdEncoding.EncodeToString(buf.Bytes())}, err
}

// ReadNote decodes a stored note into value, and reports whether it exists.
func ReadNote(ctx context.Context, tc connectors.SourceContext, partition map[string]any, value any) (bool, error) {
	note, err := tc.Offset(ctx, partition)
	if err != nil {
		return false, fmt.Errorf("cannot read the stored definitions of the tables: %w", err)
	}
	text, ok := note["gzip"].(string)
	if !ok {
		return false, nil
	}
	r, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(text)))
	if err == nil {
		err = json.NewDecoder(r).Decode(value)
	}
	if err != nil {
		return false, connectors.WithCode(fmt.Errorf("the stored note %s is damaged: %w", partition["note"], err),
			connectors.CodeStateDamaged, connectors.ActionReset)
	}
	return true, nil
}
