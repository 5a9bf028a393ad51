package meta

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// MaxTopicName is the longest topic name, so that "<name>-<partition>" fits a file name.
const MaxTopicName = 249

// ValidateName reports whether a topic may have this name, by Kafka's rules.
func ValidateName(name string) error {
	switch {
	case name == "":
		return refuse(kerr.InvalidTopicException, "the topic name is empty")
	case name == "." || name == "..":
		return refuse(kerr.InvalidTopicException, "the topic name cannot be %q", name)
	case len(name) > MaxTopicName:
		return refuse(kerr.InvalidTopicException, "the topic name has %d characters, the limit is %d", len(name), MaxTopicName)
	}
	for i := range len(name) {
		c := name[i]
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '_' || c == '-' {
			continue
		}
		return refuse(kerr.InvalidTopicException, "the topic name %q has a character other than ASCII letters, digits, '.', '_' and '-'", name)
	}
	return nil
}

// folded returns a name with '_' in place of '.', which metric names do not distinguish. A qualifier is
// left unchanged, so that the topics of two virtual hosts never collide.
func folded(stored string) string {
	vhost, name := SplitQualified(stored)
	return Qualify(vhost, strings.ReplaceAll(name, ".", "_"))
}

// collision finds a topic with another name that has the same folded form.
func (i *Image) collision(name string) (string, bool) {
	f := folded(name)
	other := i.topics.dotted.Get(f)
	if other == "" && f != name && i.Topic(f) != nil {
		other = f
	}
	return other, other != "" && other != name
}

// checkNewName checks that a name is valid, and neither exists nor collides with an existing one.
func (i *Image) checkNewName(name string) error {
	if err := ValidateStoredName(name); err != nil {
		return err
	}
	if vhost, local := SplitQualified(name); vhost != DefaultVHost {
		if err := i.checkTeamTopic(vhost, local); err != nil {
			return err
		}
	}
	if i.Topic(name) != nil {
		return refuse(kerr.TopicAlreadyExists, "Topic '%s' already exists.", name)
	}
	if other, ok := i.collision(name); ok {
		return refuse(kerr.InvalidTopicException, "Topic '%s' collides with existing topic: %s", name, other)
	}
	return nil
}
