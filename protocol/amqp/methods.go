package amqp

// One struct per method, with its fields in the order of the protocol. The type of a field says how it is coded:
//
//	bool bit | uint8 octet | uint16 short | uint32 long | uint64 longlong | string shortstr | []byte longstr | Table table
//
// A field without a name is reserved: it is written as zero and skipped when it is read.
type (
	ConnectionStart struct {
		VersionMajor, VersionMinor uint8
		ServerProperties           Table
		Mechanisms, Locales        []byte
	}
	ConnectionStartOk struct {
		ClientProperties Table
		Mechanism        string
		Response         []byte
		Locale           string
	}
	ConnectionSecure   struct{ Challenge []byte }
	ConnectionSecureOk struct{ Response []byte }
	ConnectionTune     struct {
		ChannelMax uint16
		FrameMax   uint32
		Heartbeat  uint16 // seconds
	}
	ConnectionTuneOk struct {
		ChannelMax uint16
		FrameMax   uint32
		Heartbeat  uint16
	}
	ConnectionOpen struct {
		VirtualHost string
		_           string
		_           bool
	}
	ConnectionOpenOk struct{ _ string }
	ConnectionClose  struct {
		ReplyCode         uint16
		ReplyText         string
		ClassID, MethodID uint16 // identify the method that failed, or are 0
	}
	ConnectionCloseOk      struct{}
	ConnectionBlocked      struct{ Reason string }
	ConnectionUnblocked    struct{}
	ConnectionUpdateSecret struct {
		NewSecret []byte
		Reason    string
	}
	ConnectionUpdateSecretOk struct{}

	ChannelOpen   struct{ _ string }
	ChannelOpenOk struct{ _ []byte }
	ChannelFlow   struct{ Active bool }
	ChannelFlowOk struct{ Active bool }
	ChannelClose  struct {
		ReplyCode         uint16
		ReplyText         string
		ClassID, MethodID uint16
	}
	ChannelCloseOk struct{}

	ExchangeDeclare struct {
		_                                              uint16
		Exchange, Type                                 string
		Passive, Durable, AutoDelete, Internal, NoWait bool
		Arguments                                      Table
	}
	ExchangeDeclareOk struct{}
	ExchangeDelete    struct {
		_                uint16
		Exchange         string
		IfUnused, NoWait bool
	}
	ExchangeDeleteOk struct{}
	ExchangeBind     struct {
		_                               uint16
		Destination, Source, RoutingKey string
		NoWait                          bool
		Arguments                       Table
	}
	ExchangeBindOk struct{}
	ExchangeUnbind struct {
		_                               uint16
		Destination, Source, RoutingKey string
		NoWait                          bool
		Arguments                       Table
	}
	ExchangeUnbindOk struct{}

	QueueDeclare struct {
		_                                               uint16
		Queue                                           string
		Passive, Durable, Exclusive, AutoDelete, NoWait bool
		Arguments                                       Table
	}
	QueueDeclareOk struct {
		Queue                       string
		MessageCount, ConsumerCount uint32
	}
	QueueBind struct {
		_                           uint16
		Queue, Exchange, RoutingKey string
		NoWait                      bool
		Arguments                   Table
	}
	QueueBindOk struct{}
	QueueUnbind struct {
		_                           uint16
		Queue, Exchange, RoutingKey string
		Arguments                   Table
	}
	QueueUnbindOk struct{}
	QueuePurge    struct {
		_      uint16
		Queue  string
		NoWait bool
	}
	QueuePurgeOk struct{ MessageCount uint32 }
	QueueDelete  struct {
		_                         uint16
		Queue                     string
		IfUnused, IfEmpty, NoWait bool
	}
	QueueDeleteOk struct{ MessageCount uint32 }

	BasicQos struct {
		PrefetchSize  uint32
		PrefetchCount uint16
		Global        bool
	}
	BasicQosOk   struct{}
	BasicConsume struct {
		_                                 uint16
		Queue, ConsumerTag                string
		NoLocal, NoAck, Exclusive, NoWait bool
		Arguments                         Table
	}
	BasicConsumeOk struct{ ConsumerTag string }
	BasicCancel    struct {
		ConsumerTag string
		NoWait      bool
	}
	BasicCancelOk struct{ ConsumerTag string }
	BasicPublish  struct {
		_                    uint16
		Exchange, RoutingKey string
		Mandatory, Immediate bool
	}
	BasicReturn struct {
		ReplyCode                       uint16
		ReplyText, Exchange, RoutingKey string
	}
	BasicDeliver struct {
		ConsumerTag          string
		DeliveryTag          uint64
		Redelivered          bool
		Exchange, RoutingKey string
	}
	BasicGet struct {
		_     uint16
		Queue string
		NoAck bool
	}
	BasicGetOk struct {
		DeliveryTag          uint64
		Redelivered          bool
		Exchange, RoutingKey string
		MessageCount         uint32
	}
	BasicGetEmpty struct{ _ string }
	BasicAck      struct {
		DeliveryTag uint64
		Multiple    bool
	}
	BasicReject struct {
		DeliveryTag uint64
		Requeue     bool
	}
	BasicRecoverAsync struct{ Requeue bool }
	BasicRecover      struct{ Requeue bool }
	BasicRecoverOk    struct{}
	BasicNack         struct {
		DeliveryTag       uint64
		Multiple, Requeue bool
	}

	TxSelect     struct{}
	TxSelectOk   struct{}
	TxCommit     struct{}
	TxCommitOk   struct{}
	TxRollback   struct{}
	TxRollbackOk struct{}

	ConfirmSelect   struct{ NoWait bool }
	ConfirmSelectOk struct{}
)

const classBasic = 60

// methods lists the class, the number and the Go type of every method. A method's name is derived from the name of its
// type. If the field content is set, a message follows the method.
var methods = []method{
	{class: 10, id: 10, zero: ConnectionStart{}},
	{class: 10, id: 11, zero: ConnectionStartOk{}},
	{class: 10, id: 20, zero: ConnectionSecure{}},
	{class: 10, id: 21, zero: ConnectionSecureOk{}},
	{class: 10, id: 30, zero: ConnectionTune{}},
	{class: 10, id: 31, zero: ConnectionTuneOk{}},
	{class: 10, id: 40, zero: ConnectionOpen{}},
	{class: 10, id: 41, zero: ConnectionOpenOk{}},
	{class: 10, id: 50, zero: ConnectionClose{}},
	{class: 10, id: 51, zero: ConnectionCloseOk{}},
	{class: 10, id: 60, zero: ConnectionBlocked{}},
	{class: 10, id: 61, zero: ConnectionUnblocked{}},
	{class: 10, id: 70, zero: ConnectionUpdateSecret{}},
	{class: 10, id: 71, zero: ConnectionUpdateSecretOk{}},
	{class: 20, id: 10, zero: ChannelOpen{}},
	{class: 20, id: 11, zero: ChannelOpenOk{}},
	{class: 20, id: 20, zero: ChannelFlow{}},
	{class: 20, id: 21, zero: ChannelFlowOk{}},
	{class: 20, id: 40, zero: ChannelClose{}},
	{class: 20, id: 41, zero: ChannelCloseOk{}},
	{class: 40, id: 10, zero: ExchangeDeclare{}},
	{class: 40, id: 11, zero: ExchangeDeclareOk{}},
	{class: 40, id: 20, zero: ExchangeDelete{}},
	{class: 40, id: 21, zero: ExchangeDeleteOk{}},
	{class: 40, id: 30, zero: ExchangeBind{}},
	{class: 40, id: 31, zero: ExchangeBindOk{}},
	{class: 40, id: 40, zero: ExchangeUnbind{}},
	{class: 40, id: 51, zero: ExchangeUnbindOk{}},
	{class: 50, id: 10, zero: QueueDeclare{}},
	{class: 50, id: 11, zero: QueueDeclareOk{}},
	{class: 50, id: 20, zero: QueueBind{}},
	{class: 50, id: 21, zero: QueueBindOk{}},
	{class: 50, id: 30, zero: QueuePurge{}},
	{class: 50, id: 31, zero: QueuePurgeOk{}},
	{class: 50, id: 40, zero: QueueDelete{}},
	{class: 50, id: 41, zero: QueueDeleteOk{}},
	{class: 50, id: 50, zero: QueueUnbind{}},
	{class: 50, id: 51, zero: QueueUnbindOk{}},
	{class: 60, id: 10, zero: BasicQos{}},
	{class: 60, id: 11, zero: BasicQosOk{}},
	{class: 60, id: 20, zero: BasicConsume{}},
	{class: 60, id: 21, zero: BasicConsumeOk{}},
	{class: 60, id: 30, zero: BasicCancel{}},
	{class: 60, id: 31, zero: BasicCancelOk{}},
	{class: 60, id: 40, zero: BasicPublish{}, content: true},
	{class: 60, id: 50, zero: BasicReturn{}, content: true},
	{class: 60, id: 60, zero: BasicDeliver{}, content: true},
	{class: 60, id: 70, zero: BasicGet{}},
	{class: 60, id: 71, zero: BasicGetOk{}, content: true},
	{class: 60, id: 72, zero: BasicGetEmpty{}},
	{class: 60, id: 80, zero: BasicAck{}},
	{class: 60, id: 90, zero: BasicReject{}},
	{class: 60, id: 100, zero: BasicRecoverAsync{}},
	{class: 60, id: 110, zero: BasicRecover{}},
	{class: 60, id: 111, zero: BasicRecoverOk{}},
	{class: 60, id: 120, zero: BasicNack{}},
	{class: 85, id: 10, zero: ConfirmSelect{}},
	{class: 85, id: 11, zero: ConfirmSelectOk{}},
	{class: 90, id: 10, zero: TxSelect{}},
	{class: 90, id: 11, zero: TxSelectOk{}},
	{class: 90, id: 20, zero: TxCommit{}},
	{class: 90, id: 21, zero: TxCommitOk{}},
	{class: 90, id: 30, zero: TxRollback{}},
	{class: 90, id: 31, zero: TxRollbackOk{}},
}
