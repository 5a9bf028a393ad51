package registry

import (
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Code is one of Confluent's error codes, or an HTTP status.
type Code int

// The error codes.
const (
	Forbidden          Code = 40301
	SubjectNotFound    Code = 40401
	VersionNotFound    Code = 40402
	SchemaNotFound     Code = 40403
	SubjectSoftDeleted Code = 40404
	SubjectNotDeleted  Code = 40405
	VersionSoftDeleted Code = 40406
	VersionNotDeleted  Code = 40407
	ConfigNotFound     Code = 40408
	ModeNotFound       Code = 40409
	Incompatible       Code = 40901
	InvalidSchema      Code = 42201
	InvalidVersion     Code = 42202
	InvalidConfig      Code = 42203
	InvalidMode        Code = 42204
	NotPermitted       Code = 42205
	Referenced         Code = 42206
	InvalidSubject     Code = 42208
	TooLarge           Code = 42209
	InvalidRuleSet     Code = 42210
	ContextNotEmpty    Code = 42211
	Unavailable        Code = 50301
)

// Errorf returns an *api.RegistryError with this code. The message is shortened, because it may quote a request.
func (c Code) Errorf(format string, args ...any) error {
	return &api.RegistryError{Code: int(c), Message: fmt.Sprintf("%.8000s", fmt.Sprintf(format, args...))}
}

// ReadOnlyError refuses a change because the brokers may not write to the topic.
func ReadOnlyError(reason string) error {
	return NotPermitted.Errorf("The registry is read-only: %s.", reason)
}
