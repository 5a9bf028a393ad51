package config

import (
	"errors"
	"fmt"
	"strings"
)

// Load merges the static configuration. In increasing precedence, the sources are the file, the environment
// (BALSA_NUM_PARTITIONS is num.partitions, BALSA_JOIN is balsa.join) and name=value pairs from the command line. The
// error lists all mistakes, one per line, and suggests the closest name for an unknown one. NewBroker checks the
// combination of values.
func Load(file []byte, env, sets []string) (map[string]string, error) {
	out := map[string]string{}
	mistakes := loadFile(file, out)
	for _, kv := range env {
		key, value, ok := strings.Cut(kv, "=")
		name := SettingOf(key, value)
		if !ok || name == "" {
			continue
		}
		if err := Put(out, name, value); err != nil {
			mistakes = append(mistakes, fmt.Errorf("environment variable %s: %w", key, err))
		}
	}
	for _, kv := range sets {
		name, value, ok := strings.Cut(kv, "=")
		if !ok {
			mistakes = append(mistakes, fmt.Errorf("--set %s: %w: want name=value", kv, ErrInvalid))
			continue
		}
		if err := Put(out, strings.TrimSpace(name), value); err != nil {
			mistakes = append(mistakes, fmt.Errorf("--set: %w", err))
		}
	}
	if len(mistakes) > 0 {
		return nil, joinMistakes(mistakes)
	}
	return out, nil
}

// Put validates a setting and stores it under its canonical name. It keeps values that only older versions accepted,
// for NewBroker to handle.
func Put(out map[string]string, name, value string) error {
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
