package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestSpellingsOfOtherTools(t *testing.T) {
	t.Parallel()
	app := testApp()
	for typed, want := range map[string]string{
		"produce t -K: -p3 -Ha=b -ojson":          "produce -K=: -p=3 -H=a=b -o=json -- t",
		"topic produce a.png -t t":                "produce -- t a.png",
		"produce t --key -n1 -- -p3":              "produce --key -n1 -- t -p3",
		"produce t --property parse.key=true":     `produce --key-separator=\t -- t`,
		"produce t -K: --property parse.key=true": "produce -K=: -- t",
		"produce t --property key.separator=$1":   "produce --key-separator=$1 -- t",
		"produce t --producer-property acks=1":    "produce --client-property=acks=1 -- t",
		"consume -Ceq -tt -o beginning -c1":       "consume --client-property=isolation.level=read_committed --follow=false --from=beginning --count=1 -- t",
		"consume --topic t --from-beginning":      "consume --from=start -- t",
		"consume t --max-messages 2 -o-5 -J":      "consume --count=2 --from=-5 --output=json -- t",
		"topic consume t -o 2:5 --format json":    "consume --from=2 --until=5 --output=json -- t",
		"topic list -Xbootstrap.servers=b -b a":   "topic list -b a",
		"topic list -Xbrokers=a -Xbrokers=b":      "topic list --brokers=b",
		"consume t -fn1":                          "consume -f -n=1 -- t",
		`consume t -f %k:%s\n`:                    `consume --format=%k:%s\n -- t`,
		"consume -f %DLQ%s":                       "consume -f -- %DLQ%s",
		"consume t -follow":                       "consume -follow -- t",
		"--command-config f topics list":          "topic list --client-config=f",
		"group describe --group g":                "group describe -- g",
		"topic create --topic t --replicas 3":     "topic create --replication-factor=3 -- t",
	} {
		got, err := normalizeArgs(app, strings.Fields("balsa "+typed))
		if err != nil || strings.Join(got[1:], " ") != want {
			t.Errorf("%s: got %q, %v; want %s", typed, got, err, want)
		}
	}
	for typed, want := range map[string]string{
		"reassign":                               "balsa partition reassign?",
		"drain 1":                                "balsa cluster drain?",
		"group seek g":                           "balsa group reset-offsets?",
		"-b h -C -t t":                           "balsa consume?",
		"topic --create --topic t":               "balsa topic create?",
		"topic delete -test":                     "unknown flag -test",
		"topic list -brokres":                    "unknown flag -brokres",
		"consume t --max-messages":               "needs a value",
		"consume t --from-beginning=false":       "takes no value",
		"consume t --property print.offset=true": "--format",
		"produce t --format json":                "--input json",
	} {
		_, err := normalizeArgs(app, strings.Fields("balsa "+typed))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", typed, err, want)
		}
	}
}

// A spelling whose flag or command was renamed would otherwise stop working unnoticed.
func TestSpellingsLeadToExistingFlags(t *testing.T) {
	t.Parallel()
	app := testApp()
	var advice []string
	for _, s := range spellings {
		regexp.MustCompile(s.value)
		applies := false
		eachLeaf(app.Commands, nil, func(path []string, c *cli.Command) {
			tr := translator{command: c, path: strings.Join(path, " ")}
			applies = applies || slices.ContainsFunc(strings.Fields(s.theirs), func(name string) bool {
				return (s.on == "" || s.on == tr.path) && slices.Contains(tr.spellingsOf(name), s)
			})
		})
		if !applies {
			t.Errorf("%+v applies to no command", s)
		}
		if command, ok := strings.CutPrefix(s.hint, "use balsa "); ok && !strings.Contains(command, ",") {
			advice = append(advice, command)
		}
	}
	for _, command := range suggestedCommands {
		advice = append(advice, strings.Split(command, " or balsa ")...)
	}
	for _, command := range advice {
		_, err := normalizeArgs(app, strings.Fields("balsa "+command))
		if err != nil && strings.Contains(err.Error(), "unknown") {
			t.Errorf("%s: %v", command, err)
		}
	}
}
