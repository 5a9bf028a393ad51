package meta

import "strings"

// The queues and streams of RocketMQ clients are in their users' virtual host, but RabbitMQ's policies were not written
// for them. From ClosedLevel on, a policy applies to them only if its pattern spells out a character of their names.

// rocketMQCharacters are the characters that RocketMQ allows in a name, and Kafka does not. A RocketMQ topic is stored
// as a declared stream only if its name has one of them.
const rocketMQCharacters = "%|"

// servesRocketMQ reports whether a queue or stream holds the messages of RocketMQ clients.
func (i *Image) servesRocketMQ(t *Topic) bool {
	q := t.Queue
	if !strings.ContainsAny(q.Name, rocketMQCharacters) {
		return false
	}
	if q.VHost != DefaultVHost {
		return i.servesRocketMQInTeam(t)
	}
	if group, ok := strings.CutPrefix(q.Name, DLQPrefix); ok {
		own := i.Queue(DefaultVHost, group)
		return (own == nil || !own.HasLedger()) && i.Queue(DefaultVHost, "%RETRY%"+group) != nil
	}
	if target, ok := strings.CutPrefix(q.Name, DelayPrefix); ok {
		t := i.Queue(DefaultVHost, target)
		return t != nil && (t.Queue == nil || i.servesRocketMQ(t)) // policies spare Kafka topics too
	}
	if strings.HasPrefix(q.Name, FailedPrefix) && i.Feature(FeatureBalsa) >= KeptLevel {
		return true // it has copies of Kafka records, which a dead-letter exchange would show to other users
	}
	return q.Stream || q.BrokerOnly
}

// namesRocketMQ reports whether a policy's pattern was written for the names of RocketMQ.
func (p *QueuePolicy) namesRocketMQ() bool {
	return strings.Contains(p.Pattern, "%") || strings.Contains(p.Pattern, `\|`)
}
