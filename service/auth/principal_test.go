package auth

import (
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Distinguished names are formatted as Java formats them for ACLs.
func TestDistinguishedName(t *testing.T) {
	b, err := os.ReadFile("testdata/names.txt")
	if err != nil {
		t.Fatal(err)
	}
	names := 0
	for line := range strings.Lines(string(b)) {
		text, quoted, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || text == "#" {
			continue
		}
		der, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		want, err := strconv.Unquote(quoted)
		if err != nil {
			t.Fatal(err)
		}
		names++
		if got := DistinguishedName(der); got != want {
			t.Errorf("%q, Java writes %q", got, want)
		}
	}
	if names < 20 {
		t.Errorf("only %d names", names)
	}
}

// The examples are those of Kafka's documentation and KIP-371.
func TestPrincipalRules(t *testing.T) {
	const alice = "CN=Alice,OU=Ops,O=Acme,C=SE"
	for _, c := range []struct{ rules, name, want string }{
		{"DEFAULT", alice, alice},
		{"RULE:^CN=(.*?),OU=Ops.*$/$1/", alice, "Alice"},
		{"RULE:^CN=(.*?),OU=Ops.*$/$1/L", alice, "alice"},
		{"RULE:^CN=(.*?),OU=Ops.*$/$1/U , DEFAULT", alice, "ALICE"},
		{"RULE:^CN=(.*?),OU=Dev.*$/$1/L,DEFAULT", alice, alice},
		{"RULE:^CN=(.*?),OU=Dev.*$/$1/L", alice, ""},
		{"RULE:CN=(.*?)/$1/", "CN=bob,O=x", "bob,O=x"}, // the whole name must match
		{"RULE:^CN=(.*?), ?OU=(.*?),.*$/$1@$2/L,DEFAULT", alice, "alice@ops"},
		{"RULE:CN=(.*?),.*/$1@$4/", alice, "Alice@$4"},
		{"RULE:CN=(.*?),.*/$12-$0x/", "CN=a,b", "a2-CN=a,bx"},
		{`RULE:CN=a\/(.*)/\$x\/$1/`, "CN=a/b", "$x/b"},
		{"RULE:^CN=(?<user>[^,]+),OU=(?<unit>[^,]+),.*$/${user}@${unit}./L", alice, "alice@ops."},
		{`RULE:CN=(.*)/\${x}$1/`, "CN=a", "${x}a"},
		{"RULE:.*/admin/", alice, "admin"},
		{",, DEFAULT,", alice, alice},
	} {
		rules, err := principalRules(c.rules)
		if err != nil {
			t.Errorf("%s: %v", c.rules, err)
			continue
		}
		got := ""
		for _, r := range rules {
			if user, ok := r.apply(c.name); ok {
				got = user
				break
			}
		}
		if got != c.want {
			t.Errorf("%s makes %q of %s, want %q", c.rules, got, c.name, c.want)
		}
	}
	for _, bad := range []string{
		"default", "RULE:x", "RULE:x/y", "RULE:x/y/X", "RULE:x/y/LU", "RULE:(/y/", "DEFAULT DEFAULT", "DEFAULTS",
		"RULE:(?<a>x)/${b}/", "RULE:(x)/${}/", "RULE:(?<a>x)/${a/",
	} {
		if _, err := principalRules(bad); err == nil {
			t.Errorf("%s is a rule", bad)
		}
	}
}
