package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// reserved lists the BALSA_* variables that are not broker settings.
var reserved = []string{"BALSA_BROKERS", "BALSA_CLIENT_CONFIG", "BALSA_CONFIG_FILE", "BALSA_OUTPUT", "BALSA_MEMORY_LIMIT", "BALSA_SECURE"}

// serviceLink matches the variables that Kubernetes injects into pods for a Service named balsa (BALSA_SERVICE_HOST,
// BALSA_PORT_9092_TCP, ...). They are not settings.
var serviceLink = regexp.MustCompile(`^BALSA_([A-Z0-9_]+_)?(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT|PORT_[0-9]+_(TCP|UDP|SCTP)(_[A-Z]+)?)$`)

// Load merges the static configuration. In increasing precedence, the sources are the file, the environment
// (BALSA_NUM_PARTITIONS is num.partitions, BALSA_JOIN is balsa.join) and name=value pairs from the command line. The
// error lists all mistakes, one per line, and suggests the closest name for an unknown one. NewBroker checks the
// combination of values.
func Load(file []byte, env, sets []string) (map[string]string, error) {
	out := map[string]string{}
	mistakes := loadFile(file, out)
	for _, kv := range env {
		key, value, ok := strings.Cut(kv, "=")
		if !ok || !strings.HasPrefix(key, "BALSA_") || slices.Contains(reserved, key) || serviceLink.MatchString(key) {
			continue
		}
		name := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(key, "BALSA_")), "_", ".")
		if brokerByName[name] == nil && brokerByName["balsa."+name] != nil {
			name = "balsa." + name
		}
		if err := put(out, name, value); err != nil {
			mistakes = append(mistakes, fmt.Errorf("environment variable %s: %w", key, err))
		}
	}
	for _, kv := range sets {
		name, value, ok := strings.Cut(kv, "=")
		if !ok {
			mistakes = append(mistakes, fmt.Errorf("--set %s: %w: want name=value", kv, ErrInvalid))
			continue
		}
		if err := put(out, strings.TrimSpace(name), value); err != nil {
			mistakes = append(mistakes, fmt.Errorf("--set: %w", err))
		}
	}
	if len(mistakes) > 0 {
		return nil, joinMistakes(mistakes)
	}
	return out, nil
}

// put validates a setting and stores it under its canonical name. It keeps values that only older versions accepted,
// for NewBroker to handle.
func put(out map[string]string, name, value string) error {
	if _, _, ok := forListener(name); ok {
		name = strings.ToLower(name) // listeners are often written in upper case
	}
	s := brokerSetting(name)
	if s != nil && s.alias != "" {
		s = brokerByName[s.alias]
	}
	if s == nil {
		return unknown(ScopeBroker, name)
	}
	if err := s.Check(value); err != nil {
		if e, ok := errors.AsType[*Error](err); !ok || !e.Older {
			return err
		}
	}
	out[s.Name] = s.canonical(value)
	return nil
}
