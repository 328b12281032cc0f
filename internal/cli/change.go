package cli

import (
	"context"
	"io"
	"maps"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
)

// whole refuses to compare a config that the login may not see all of: each secret would look changed.
func whole(i *api.ConnectorInfo) error {
	if keys := config.HiddenKeys(i.Config); len(keys) > 0 {
		return fault.New(fault.Invalid, "this login is read-only and cannot see %s of connector %s: the comparison needs the role admin", strings.Join(keys, ", "), i.Name)
	}
	return nil
}

// showChanges writes a line for each key.
func showChanges(w io.Writer, list []api.KeyChange) {
	for _, c := range list {
		switch {
		case c.Old == nil:
			say(w, "  + %s: %s\n", c.Key, lines(*c.New, "      "))
		case c.New == nil:
			say(w, "  - %s: %s\n", c.Key, lines(*c.Old, "      "))
		default:
			say(w, "  ~ %s: %s → %s\n", c.Key, lines(*c.Old, "      "), lines(*c.New, "      "))
		}
	}
}

// problem is what is wrong with a key.
type problem struct {
	Connector string `json:"connector,omitempty"`
	File      string `json:"file,omitempty"`
	Key       string `json:"key"`
	Message   string `json:"message"`
}

// problems asks the cluster for all that is wrong with a config.
func (c *client) problems(ctx context.Context, name string, given map[string]string) ([]problem, error) {
	class := given[config.ConnectorClass]
	if class == "" {
		return []problem{{Connector: name, Key: config.ConnectorClass, Message: "The key is missing; `millrace connector plugins` lists the classes."}}, nil
	}
	given = withName(given, name)
	infos, err := c.api().Validate(ctx, class, given)
	if err != nil {
		if k := fault.KindOf(err); ctx.Err() != nil || k == fault.Unavailable {
			return nil, err
		}
		return []problem{{Connector: name, Key: config.ConnectorClass, Message: err.Error()}}, nil
	}
	return found(name, infos), nil
}

func found(name string, infos *api.ConfigInfos) []problem {
	out := []problem{}
	for _, i := range infos.Configs {
		for _, e := range i.Value.Errors {
			out = append(out, problem{Connector: name, Key: i.Value.Name, Message: e})
		}
	}
	return out
}

// withName is the config as the cluster stores it.
func withName(given map[string]string, name string) map[string]string {
	out := maps.Clone(given)
	if name != "" {
		out["name"] = name
	}
	return out
}

// refuse shows problems and returns the error that ends the command.
func (c *client) refuse(w io.Writer, list []problem) error {
	for _, p := range list {
		where := p.Connector
		if p.File != "" {
			where = p.File
		}
		if where != "" {
			where += ": "
		}
		say(w, "%s%s: %s\n", where, p.Key, lines(p.Message, "  "))
	}
	return fault.New(fault.Invalid, "%d problem(s); nothing was changed", len(list))
}
