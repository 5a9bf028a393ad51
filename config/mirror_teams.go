package config

import (
	"errors"
	"net/url"
	"strings"
)

// The settings with which a mirror gives its copies other names than they have in the source.
const (
	MirrorVHost       = "mirror.vhost"
	MirrorSourceVHost = "mirror.source.vhost"
	MirrorUserPrefix  = "mirror.user.prefix"
)

// MirrorRenaming lists those settings. They cannot be changed, because the copies would lose their sources.
var MirrorRenaming = []string{MirrorVHost, MirrorSourceVHost, MirrorUserPrefix}

const (
	defaultVHost = "/"
	// maxMirrorName limits the name of a virtual host, and the prefix of users.
	maxMirrorName = 255
)

func checkMirrorVHost(name string) error {
	if name == "" || len(name) > maxMirrorName {
		return errors.New("the name of a virtual host has 1 to 255 bytes")
	}
	return nil
}

func checkUserPrefix(prefix string) error {
	if len(prefix) > maxMirrorName || strings.ContainsAny(prefix, "@*\r\n") {
		return errors.New("a prefix has at most 255 bytes, and no @, * or line break")
	}
	return nil
}

// Qualifier returns the prefix of the stored names of a virtual host. See meta.Qualify.
func Qualifier(vhost string) string {
	if vhost == defaultVHost {
		return ""
	}
	return "@" + url.QueryEscape(vhost) + "@"
}

// Renames reports whether the mirror copies from or into a team. Otherwise it copies stored names as they are.
func (m *Mirror) Renames() bool { return m.renames }

// plain returns the name that the patterns see for a stored name of this cluster. It returns false for a name outside
// the mirror's virtual host.
func (m *Mirror) plain(stored string) (string, bool) {
	if m.renames && m.qualifier == "" {
		rest, marked := strings.CutPrefix(stored, "@")
		return stored, !marked || !strings.Contains(rest, "@")
	}
	return strings.CutPrefix(stored, m.qualifier)
}

// CompilePatterns is the function of that name for the mirror's own topics. The result accepts their names both with
// and without the qualifier of its virtual host.
func (m *Mirror) CompilePatterns(list string) (Patterns, error) {
	p, err := CompilePatterns(list)
	p.qualifier = m.qualifier
	return p, err
}
