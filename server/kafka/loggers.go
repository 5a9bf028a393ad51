package kafka

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/protocol"
)

func (s *Server) describeLoggers() []config.Entry {
	if s.levels == nil {
		return nil
	}
	var out []config.Entry
	for _, name := range loglevel.Names() {
		out = append(out, config.Entry{
			Name: name, Value: s.levels.Get(name), Type: config.String, Source: config.SourceLogger,
			Doc: "The log level of this component: " + strings.Join(loglevel.LevelNames(), ", ") + ".",
		})
	}
	return out
}

// checkLoggers validates a change of log levels.
func (s *Server) checkLoggers(c admin.SettingsChange) error {
	if c.ReplaceAll {
		return apiError(protocol.InvalidRequest,
			"AlterConfigs is deprecated and does not support the resource type BROKER_LOGGER.")
	}
	if err := s.isSelf(c.Name); err != nil {
		return err
	}
	for _, op := range c.Edits {
		if err := s.checkLogger(op); err != nil {
			return err
		}
	}
	return nil
}

// setLoggers applies valid edits.
func (s *Server) setLoggers(edits []admin.SettingEdit) {
	for _, op := range edits {
		if op.Op == kmsg.IncrementalAlterConfigOpSet {
			s.levels.Set(op.Name, *op.Value)
		} else {
			s.levels.Reset(op.Name)
		}
		s.log.Info("a log level was changed", "logger", op.Name, "level", s.levels.Get(op.Name))
	}
}

func (s *Server) checkLogger(op admin.SettingEdit) error {
	switch op.Op {
	case kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete:
	case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
		return apiError(protocol.InvalidRequest, fmt.Sprintf("%s operation is not allowed for the BROKER_LOGGER resource", op.Op))
	default:
		return apiError(protocol.InvalidRequest, fmt.Sprintf("Unknown operation type %d is not allowed for the BROKER_LOGGER resource", op.Op))
	}
	if s.levels == nil || s.levels.Get(op.Name) == "" {
		return apiError(protocol.InvalidConfig, fmt.Sprintf("Logger %.100s does not exist! There are %s.", op.Name, strings.Join(loglevel.Names(), ", ")))
	}
	if op.Op == kmsg.IncrementalAlterConfigOpDelete {
		if op.Name == loglevel.Root {
			return apiError(protocol.InvalidRequest, "Removing the log level of the root logger is not allowed")
		}
		return nil
	}
	if op.Value == nil || !slices.Contains(loglevel.LevelNames(), *op.Value) {
		value := "null"
		if op.Value != nil {
			value = *op.Value
		}
		return apiError(protocol.InvalidConfig, fmt.Sprintf("Cannot set the log level of %s to %.100s as it is not a supported log level. Valid log levels are %s",
			op.Name, value, strings.Join(loglevel.LevelNames(), ", ")))
	}
	return nil
}
