package config

import (
	"strings"
	"testing"
)

func TestPatternsMatchWholeNames(t *testing.T) {
	for list, want := range map[string]string{
		"":                  "",
		"*":                 "a aa ab orders orders.eu",
		"orders":            "orders",
		` orders\..* , a ,`: "a orders.eu",
		"a{1,2},[,o]rders":  "a aa orders",
		"a|ab":              "a ab",
	} {
		p, err := CompilePatterns(list)
		var got []string
		for name := range strings.FieldsSeq("a aa ab orders orders.eu") {
			if p.Match(name) {
				got = append(got, name)
			}
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q matches %q, want %q: %v", list, got, want, err)
		}
	}
	for _, list := range []string{"*.eu", "a,(", "[a", "(a{1000}){1000}"} {
		if _, err := CompilePatterns(list); err == nil {
			t.Errorf("%q was accepted", list)
		}
	}
}

func TestRuleM14MirrorSettingsHoldNoSecrets(t *testing.T) {
	for name, value := range map[string]string{
		"sasl.jaas.config": "hunter2", "sasl.password": "hunter2", "ssl.keystore.key": "hunter2",
		"ssl.truststore.location": "/hunter2", "security.protocol": "SASL_SSL",
	} {
		err := ValidateMirror(map[string]string{name: value})
		if err == nil || !strings.Contains(err.Error(), "balsa.mirror.dir") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestMirrorSettingsAreChecked(t *testing.T) {
	for name, value := range map[string]string{
		MirrorBootstrap: "old-1", MirrorRefresh: "1", MirrorFactor: "0", MirrorThrottledRate: "0", MirrorTopicsInclude: "(",
		"mirror.topic.include": ".*",
	} {
		if ValidateMirror(map[string]string{name: value}) == nil {
			t.Errorf("%s=%s was accepted", name, value)
		}
	}
	m := ResolveMirror(nil)
	if !m.CopiesTopic("_schemas") || m.CopiesTopic("__consumer_offsets") || m.ThrottledRate != 0 ||
		m.CopiesProperty("min.insync.replicas") || !m.CopiesProperty("retention.ms") {
		t.Errorf("the defaults are %+v", m)
	}
	m = ResolveMirror(map[string]string{MirrorPropertiesExclude: "", MirrorGroupsInclude: "", MirrorACLInclude: "User:a"})
	if m.CopiesProperty("remote.storage.enable") || m.CopiesGroups() || !m.CopiesACL("t", "User:a") || m.CopiesACL("t", "User:b") {
		t.Errorf("the settings are %+v", m)
	}
}
