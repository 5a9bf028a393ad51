package kafka

// Loggers (resource type BROKER_LOGGER in DescribeConfigs and IncrementalAlterConfigs)
//
// There is one logger per component (internal/loglevel). A changed level lasts until the broker stops. As in Kafka, a
// broker serves only its own loggers, AlterConfigs does not support them, and deleting a level makes the logger follow
// the root again.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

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

// alterLoggers validates all operations before it applies any.
func (s *Server) alterLoggers(broker string, ops []kmsg.IncrementalAlterConfigsRequestResourceConfig, validateOnly bool) error {
	if err := s.isSelf(broker); err != nil {
		return err
	}
	for i := range ops {
		if err := s.checkLogger(&ops[i]); err != nil {
			return err
		}
	}
	if validateOnly {
		return nil
	}
	for _, op := range ops {
		if op.Op == kmsg.IncrementalAlterConfigOpSet {
			s.levels.Set(op.Name, *op.Value)
		} else {
			s.levels.Reset(op.Name)
		}
		s.log.Info("a log level was changed", "logger", detach(op.Name), "level", s.levels.Get(op.Name))
	}
	return nil
}

func (s *Server) checkLogger(op *kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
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
