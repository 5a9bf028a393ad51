package config

// ListenerVHostSetting ties a listener to a team. It is static, because a user who could remove it would move the
// listener's anonymous clients into the default virtual host.
const ListenerVHostSetting = "balsa.vhost"

var teamSettings = []*Setting{
	brokerRow(ListenerVHostSetting, String, ReadOnly, "",
		"The virtual host to which a Kafka, AMQP or RocketMQ listener belongs. Anonymous clients and certificates "+
			"are then members of that team, and only its members can log in there.").
		any().perListener(),
}

// ListenerVHost returns the virtual host to which a listener is tied, or "".
func (b *Broker) ListenerVHost(listener string) string {
	if vhost, _ := b.of(listener, ListenerVHostSetting); vhost != "/" {
		return vhost
	}
	return ""
}
