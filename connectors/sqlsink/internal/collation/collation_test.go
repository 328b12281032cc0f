package collation

import "testing"

func TestNearest(t *testing.T) {
	mysql := Set{"utf8mb4_0900_bin": true, "utf8mb4_0900_as_cs": true, "utf8mb4_unicode_520_ci": true}
	mariaDB := SetOf([][]string{{"uca1400_nopad_ai_ci", "utf8mb4"}, {"utf8mb3_bin", "utf8mb3"}})
	for _, c := range []struct {
		server     Set
		name, want string
		same       bool
	}{
		{mysql, "utf8mb4_nopad_bin", "utf8mb4_0900_bin", true},
		{mysql, "utf8mb4_uca1400_ai_ci", "utf8mb4_unicode_520_ci", false},
		{mysql, "utf8mb4_uca1400_as_cs", "utf8mb4_0900_as_cs", false},
		{mariaDB, "utf8mb4_0900_ai_ci", "utf8mb4_uca1400_nopad_ai_ci", false},
		{mariaDB, "utf8_bin", "utf8mb3_bin", true},
	} {
		if got := c.server.Nearest(c.name); got != c.want || Same(c.name, got) != c.same {
			t.Errorf("%s gives %s, want %s", c.name, got, c.want)
		}
	}
}

func TestForCopy(t *testing.T) {
	server := Set{"utf8mb4_general_ci": true, "utf8mb4_swedish_ci": true, "utf8mb4_bin": true}
	for _, c := range []struct {
		name, want string
		exact      bool
	}{
		{"utf8mb3_general_ci", "utf8mb4_general_ci", true},
		{"latin1_swedish_ci", "utf8mb4_swedish_ci", false},
		{"gbk_chinese_ci", "utf8mb4_general_ci", false},
		{"latin1_general_cs", "", false},
		{"utf8mb4_bin", "", false},
		{"utf8mb4_0900_bin", "", true},
	} {
		if got, exact := server.ForCopy(c.name); got != c.want || exact != c.exact {
			t.Errorf("%s gives %q, %t", c.name, got, exact)
		}
	}
}
