package config

import "testing"

func TestSecretsOfCommands(t *testing.T) {
	for line, want := range map[string]string{
		"fn --token tok4711 --region north": "fn --token [hidden] --region north",
		`fn --password="two words"`:         `fn --password="[hidden]"`,
		"env API_KEY=abcd fn":               "env API_KEY=[hidden] fn",
		"fn -d postgres://me:pw@db/x":       "fn -d postgres://me:[hidden]@db/x",
		"python3 tokens.py":                 "python3 tokens.py",
	} {
		var s Secrets
		s.Learn(map[string]string{"function.command": line})
		if got := s.Text(line); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := ShownCommand([]string{"fn", "-t", "x"}); got != "fn [hidden]" {
		t.Error(got)
	}
}

func FuzzLearnCommand(f *testing.F) {
	f.Add(`fn --token 'a b' "c\" KEY=`)
	f.Fuzz(func(t *testing.T, line string) {
		found := map[string]string{}
		if learnCommand(found, line); found[""] != "" {
			t.Error("the empty text counts as a secret")
		}
	})
}
