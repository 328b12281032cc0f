package config

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/smt"
)

// partsLimit is how long CheckParts may take. It may have to start Java.
const partsLimit = 2 * time.Minute

// CheckParts has the plugins check the settings of their converters, transforms and predicates in a config. It starts
// nothing for a config without such classes.
func CheckParts(ctx context.Context, p *connectors.Plugin, given map[string]string) []configdef.Problem {
	if p.Converts || p.Kind == connectors.KindTransform || len(connectors.Parts()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, partsLimit)
	defer cancel()
	resolved, _ := Resolve(given) // Inspect reports these problems
	return NewRedactor(given).dynamic(smt.CheckPlugins(ctx, resolved, p.Kind == connectors.KindSource))
}
