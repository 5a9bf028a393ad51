package replica

import "github.com/balsa-broker/balsa/partition"

// Leading is a state machine that is notified, in order, when its replica gains or loses leadership. It must not block.
type Leading interface {
	Leads(p *partition.Partition, leading bool, epoch int32)
}
