package smt

import (
	"strings"
	"testing"
	"time"
)

// What Java 17's SimpleDateFormat writes in English and UTC. Configs often have YYYY where they mean yyyy; it is
// another year in some days of December.
func TestWrittenAsJavaDoes(t *testing.T) {
	t.Parallel()
	const format = "YYYYMM|YY|Y|w|ww|W|F|G|GGGG|L|LLL|LLLL|yyyyy|MMMMM|uu|aa|Z|XXX|SSSS|DD|kk|K|hh"
	f, err := parseDateFormat(format)
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[string]string{
		"2023-12-30T00:00:00Z":     "202312|23|2023|52|52|5|5|AD|AD|12|Dec|December|02023|December|06|AM|+0000|Z|0000|364|24|0|12",
		"2023-12-31T12:34:56.078Z": "202412|24|2024|1|01|6|5|AD|AD|12|Dec|December|02023|December|07|PM|+0000|Z|0078|365|12|0|12",
		"2024-01-01T23:59:59.999Z": "202401|24|2024|1|01|1|1|AD|AD|1|Jan|January|02024|January|01|PM|+0000|Z|0999|01|23|11|11",
		"2024-12-28T01:00:00Z":     "202412|24|2024|52|52|4|4|AD|AD|12|Dec|December|02024|December|06|AM|+0000|Z|0000|363|01|1|01",
		"2024-12-31T00:00:00.005Z": "202512|25|2025|1|01|5|5|AD|AD|12|Dec|December|02024|December|02|AM|+0000|Z|0005|366|24|0|12",
		"2022-01-01T00:00:00Z":     "202201|22|2022|1|01|1|1|AD|AD|1|Jan|January|02022|January|06|AM|+0000|Z|0000|01|24|0|12",
		"2022-01-02T00:00:00Z":     "202201|22|2022|2|02|2|1|AD|AD|1|Jan|January|02022|January|07|AM|+0000|Z|0000|02|24|0|12",
		"2021-03-31T00:00:00Z":     "202103|21|2021|14|14|5|5|AD|AD|3|Mar|March|02021|March|03|AM|+0000|Z|0000|90|24|0|12",
	} {
		when, err := time.Parse(time.RFC3339, at)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.format(when); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", at, got, want)
		}
	}
}

// Java reads 2024-03-05 by YYYY-MM-dd as the last day of 2023.
func TestYearsOfWeeksAreNotRead(t *testing.T) {
	t.Parallel()
	f, err := parseDateFormat("YYYY-MM-dd")
	if err != nil {
		t.Fatal(err)
	}
	if at, err := f.parse("2024-03-05"); err == nil || !strings.Contains(err.Error(), "use y for years") {
		t.Errorf("%v, %v", at, err)
	}
}
