package cli

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// A command takes topics and groups exactly where its help says so. A new command must be added to topicInputs.
func TestTopicInputsAgreeWithTheHelp(t *testing.T) {
	eachLeaf(testApp().Commands, nil, func(words []string, c *cli.Command) {
		path, args := strings.Join(words, " "), strings.TrimPrefix(c.ArgsUsage, "[")
		want := topicInput{literal: path == "topic create"}
		if strings.HasPrefix(args, "TOPIC") {
			want.args, want.partitions = allArgs, strings.Contains(args, ":PARTITION")
			if strings.Contains(args, "FILE") {
				want.args = 1
			}
		}
		for _, f := range c.Flags {
			if value := flagPlaceholder(f); strings.HasPrefix(value, "TOPIC") && words[0] != "acl" {
				want.flag += f.Names()[0]
				want.partitions = strings.Contains(value, ":PARTITION")
			}
		}
		if got := topicInputs[path]; got != want {
			t.Errorf("topicInputs has %+v for %s, but its help means %+v", got, path, want)
		}
		if tr := (translator{command: c, path: path}); tr.lacks("GROUP") == strings.HasPrefix(args, "GROUP") {
			t.Errorf("the spellings and the help disagree on whether %s takes a group", path)
		}
	})
}
