package pacing

import (
	"fmt"
	"strconv"
	"strings"
)

// Hop is a connector, and the topic that it reads.
type Hop struct{ Topic, Reader string }

// Route is the way of a source's rows to one sink.
type Route struct {
	// Hops has the connectors of steps, and then the sink. The first hop reads the source's topic.
	Hops []Hop
	// Floor is the lead in bytes that the sink needs to fill its batches, or 0.
	Floor int64
}

// Sink returns the name of the route's last connector.
func (r Route) Sink() string { return r.Hops[len(r.Hops)-1].Reader }

// String returns the route as an item of the key stream.readers: READER[>TOPIC>READER]...=FLOOR.
func (r Route) String() string {
	names := []string{r.Hops[0].Reader}
	for _, hop := range r.Hops[1:] {
		names = append(names, hop.Topic, hop.Reader)
	}
	return strings.Join(names, ">") + "=" + strconv.FormatInt(r.Floor, 10)
}

// ParseRoute reads the result of Route.String. topic is the source's stream topic.
func ParseRoute(topic, text string) (r Route, err error) {
	path, floor, _ := strings.Cut(text, "=")
	r.Floor, err = strconv.ParseInt(floor, 10, 64)
	names := append([]string{topic}, strings.Split(path, ">")...)
	if err != nil || r.Floor < 0 || len(names)%2 != 0 {
		return Route{}, fmt.Errorf("%q must have the form READER[>TOPIC>READER]...=BYTES", text)
	}
	for ; len(names) > 0; names = names[2:] {
		r.Hops = append(r.Hops, Hop{Topic: names[0], Reader: names[1]})
	}
	return r, nil
}
