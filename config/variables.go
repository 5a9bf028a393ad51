package config

import (
	"regexp"
	"slices"
	"strings"
)

// reserved lists the BALSA_* variables that are not broker settings.
var reserved = []string{
	"BALSA_BROKERS", "BALSA_CLIENT_CONFIG", "BALSA_CONFIG_FILE", "BALSA_OUTPUT", "BALSA_MEMORY_LIMIT", "BALSA_SECURE",
	"BALSA_INSECURE", "BALSA_CONTAINER_DEFAULTS", "BALSA_PROFILE",
	// An application's .env file often selects the image with one of these, and is also passed to the container.
	"BALSA_VERSION", "BALSA_IMAGE", "BALSA_TAG", "BALSA_IMAGE_TAG",
}

var serviceLink = regexp.MustCompile(
	`_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT|PORT_[0-9]+_(TCP|UDP|SCTP)(_[A-Z]+)?)$`)

// IsServiceLink reports whether a variable is named like those that Kubernetes injects into pods for each Service, such
// as BALSA_SERVICE_HOST and KAFKA_PORT.
func IsServiceLink(variable string) bool { return serviceLink.MatchString(variable) }

// SettingOf returns the name of the setting that an environment variable sets, or "" if the variable is not meant as
// a setting. The setting may not exist.
func SettingOf(variable, value string) string {
	name, ok := strings.CutPrefix(variable, "BALSA_")
	if !ok || slices.Contains(reserved, variable) {
		return ""
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", ".")
	if brokerByName[name] == nil && brokerByName["balsa."+name] != nil {
		name = "balsa." + name
	}
	// BALSA_ROCKETMQ_GATEWAY_PORT can be either, but the value of a link is a URL.
	if IsServiceLink(variable) && (brokerByName[name] == nil || strings.Contains(value, "://")) {
		return ""
	}
	return Canonical(name)
}

// Canonical resolves an alias such as broker.id. It returns any other name unchanged.
func Canonical(name string) string {
	if s := brokerByName[name]; s != nil && s.alias != "" {
		return s.alias
	}
	return name
}

// Variable returns the environment variable of a setting, without its prefix.
func Variable(setting string) string {
	return strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(setting, "balsa."), ".", "_"))
}
