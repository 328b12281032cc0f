package config

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// NodeSweepRate is the setting with the budgets of database servers for routine comparisons.
const NodeSweepRate = "sweep-rows-per-second"

func sweepRateKey() configdef.Key {
	return configdef.Key{
		Name: NodeSweepRate, Type: configdef.List, Default: "5000", Group: "Timing", Example: "2000,db1:5432=20000",
		Check: func(v string) error { _, err := parseSweepRates(strings.Split(v, ",")); return err },
		Doc: "Rows a second that the routine comparisons of all pipelines together read from one database server. " +
			"An item host:port=number applies to the server with that address in a pipeline's URL. A pipeline with " +
			"verify.rows_per_second uses that rate instead. Use the same value on all coordinators.",
	}
}

// SweepRates returns the setting sweep-rows-per-second by ServerName. The key "" is for other servers.
func SweepRates(v configdef.Values) map[string]int {
	rates, _ := parseSweepRates(v.List(NodeSweepRate)) // checked by the spec
	return rates
}

// ServerName returns host:port in lower case, with localhost for all loopback addresses.
func ServerName(host, port string) string {
	if net.ParseIP(host).IsLoopback() {
		host = "localhost"
	}
	return net.JoinHostPort(strings.ToLower(host), port)
}

func parseSweepRates(items []string) (map[string]int, error) {
	rates := map[string]int{}
	for _, item := range items {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		server, number := "", item
		if address, rest, isNamed := strings.Cut(item, "="); isNamed {
			host, port, err := net.SplitHostPort(strings.TrimSpace(address))
			if err != nil || host == "" || port == "" {
				return nil, fmt.Errorf("%q is not in the form host:port=number", item)
			}
			server, number = ServerName(host, port), strings.TrimSpace(rest)
		}
		rate, err := strconv.ParseInt(number, 10, 32)
		if err != nil || rate < 1 {
			return nil, fmt.Errorf("%q needs a number of at least 1, alone or as host:port=number", item)
		}
		if rates[server] != 0 { // as in 20,000
			return nil, fmt.Errorf("%q is a second rate for the same servers; write numbers without commas", item)
		}
		rates[server] = int(rate)
	}
	return rates, nil
}
