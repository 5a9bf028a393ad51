package balsatest

import (
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

// An Option configures a broker. The zero value has no effect.
type Option struct {
	name, value string
	err         error
}

// Set changes a broker setting, such as "auto.create.topics.enable". The addresses and the data directory cannot be
// set. Environment variables have no effect on the broker.
//
// The listener of all clients is named CLIENT. To import exchanges, bindings and users from a file in RabbitMQ's
// format, set "balsa.definitions.file".
func Set(name, value string) Option {
	if name == "" {
		return Option{err: errors.New("a setting has no name")}
	}
	return Option{name: name, value: value}
}

// Topic creates a topic before the broker is ready.
func Topic(name string, partitions int) Option {
	if strings.ContainsAny(name, ",: ") {
		return Option{err: fmt.Errorf("%q is not a valid topic name", name)}
	}
	return Set(config.CreateTopics, fmt.Sprintf("%s:%d", name, partitions))
}

// Queue creates a durable queue in the default virtual host before the broker is ready.
func Queue(name string) Option {
	if list := config.SplitList(name); len(list) != 1 || list[0] != name {
		return Option{err: fmt.Errorf("the queue name %q is empty, or has a comma or surrounding spaces", name)}
	}
	return Set(config.CreateQueues, name)
}

// resolve returns the broker's settings. An option must not change one of the fixed settings.
func resolve(options []Option, fixed map[string]string) (map[string]string, error) {
	settings := map[string]string{
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
		"group.initial.rebalance.delay.ms": "0", "balsa.disk.min.free.bytes": "0",
		"listener.security.protocol.map": listenerName + ":PLAINTEXT",
	}
	for _, o := range options {
		if o.err != nil {
			return nil, o.err
		}
		if o.name == "" {
			continue
		}
		canonical, err := config.Load(nil, nil, []string{o.name + "=" + o.value})
		if e, ok := errors.AsType[*config.Error](err); ok {
			err = e // without the name of the flag
		}
		if err != nil {
			return nil, err
		}
		for name, value := range canonical {
			if _, ok := fixed[name]; ok {
				return nil, fmt.Errorf("%s cannot be set, because this package chooses it", o.name)
			}
			if (name == config.CreateTopics || name == config.CreateQueues) && settings[name] != "" {
				value = settings[name] + "," + value
			}
			settings[name] = value
		}
	}
	maps.Copy(settings, fixed)
	return settings, nil
}
