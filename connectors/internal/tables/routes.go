package tables

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

const (
	keyRoutes  = "table.routes"
	routeArrow = " => "
)

// RoutesKey declares table.routes in a group of a sink's keys.
func RoutesKey(group string) configdef.Key {
	return configdef.Key{
		Name: keyRoutes, Type: configdef.String, Default: "", Importance: configdef.Low, Group: group,
		Width: configdef.WidthLong, Example: `shop\.sales\.old_(.*) => archive_$1`,
		Check: func(text string) error {
			_, err := parseRoutes(text)
			return err
		},
		Doc: "Target names of particular tables, one on each line, as EXPRESSION => FORMAT. The first regular " +
			"expression that matches a whole topic applies. Its format replaces the usual format of names, " +
			"and $1 to $9 stand for its groups.",
	}
}

// Routes choose the format of a target's name by the table's topic.
type Routes []route

type route struct {
	topics *regexp.Regexp
	format string
}

// RoutesOf returns the routes of a valid config.
func RoutesOf(v configdef.Values) Routes {
	routes, _ := parseRoutes(v.String(keyRoutes)) // the key's check has accepted the text
	return routes
}

func parseRoutes(text string) (routes Routes, err error) {
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		expression, format, ok := strings.Cut(line, routeArrow)
		if !ok {
			return nil, fmt.Errorf("line %d is not EXPRESSION => FORMAT", i+1)
		}
		topics, err := regexp.Compile("^(?s:" + expression + ")$")
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		routes = append(routes, route{topics, format})
	}
	return routes, nil
}

// choose returns the format for a topic, and pairs of placeholder and value for the route's groups.
func (routes Routes) choose(topic, fallback string, part func(string) string) (format string, groups []string) {
	for _, r := range routes {
		match := r.topics.FindStringSubmatch(topic)
		if match == nil {
			continue
		}
		for i, group := range match[1:] {
			groups = append(groups, "$"+strconv.Itoa(i+1), part(group))
		}
		return r.format, groups
	}
	return fallback, nil
}
