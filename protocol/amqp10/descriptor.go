package amqp10

// Descriptor identifies a described type by its numeric code.
type Descriptor uint64

const (
	DescribesOpen                        Descriptor = 0x10
	DescribesBegin                       Descriptor = 0x11
	DescribesAttach                      Descriptor = 0x12
	DescribesFlow                        Descriptor = 0x13
	DescribesTransfer                    Descriptor = 0x14
	DescribesDisposition                 Descriptor = 0x15
	DescribesDetach                      Descriptor = 0x16
	DescribesEnd                         Descriptor = 0x17
	DescribesClose                       Descriptor = 0x18
	DescribesError                       Descriptor = 0x1d
	DescribesReceived                    Descriptor = 0x23
	DescribesAccepted                    Descriptor = 0x24
	DescribesRejected                    Descriptor = 0x25
	DescribesReleased                    Descriptor = 0x26
	DescribesModified                    Descriptor = 0x27
	DescribesSource                      Descriptor = 0x28
	DescribesTarget                      Descriptor = 0x29
	DescribesDeleteOnClose               Descriptor = 0x2b
	DescribesCoordinator                 Descriptor = 0x30
	DescribesTransactionalState          Descriptor = 0x34
	DescribesSASLMechanisms              Descriptor = 0x40
	DescribesSASLInit                    Descriptor = 0x41
	DescribesSASLChallenge               Descriptor = 0x42
	DescribesSASLResponse                Descriptor = 0x43
	DescribesSASLOutcome                 Descriptor = 0x44
	DescribesHeader                      Descriptor = 0x70
	DescribesDeliveryAnnotations         Descriptor = 0x71
	DescribesMessageAnnotations          Descriptor = 0x72
	DescribesProperties                  Descriptor = 0x73
	DescribesApplicationProperties       Descriptor = 0x74
	DescribesData                        Descriptor = 0x75
	DescribesAMQPSequence                Descriptor = 0x76
	DescribesAMQPValue                   Descriptor = 0x77
	DescribesFooter                      Descriptor = 0x78
	DescribesSQLFilter                   Descriptor = 0x120
	DescribesPropertiesFilter            Descriptor = 0x173
	DescribesApplicationPropertiesFilter Descriptor = 0x174
)

var descriptorNames = map[string]Descriptor{
	"amqp:open:list":                     DescribesOpen,
	"amqp:begin:list":                    DescribesBegin,
	"amqp:attach:list":                   DescribesAttach,
	"amqp:flow:list":                     DescribesFlow,
	"amqp:transfer:list":                 DescribesTransfer,
	"amqp:disposition:list":              DescribesDisposition,
	"amqp:detach:list":                   DescribesDetach,
	"amqp:end:list":                      DescribesEnd,
	"amqp:close:list":                    DescribesClose,
	"amqp:error:list":                    DescribesError,
	"amqp:received:list":                 DescribesReceived,
	"amqp:accepted:list":                 DescribesAccepted,
	"amqp:rejected:list":                 DescribesRejected,
	"amqp:released:list":                 DescribesReleased,
	"amqp:modified:list":                 DescribesModified,
	"amqp:source:list":                   DescribesSource,
	"amqp:target:list":                   DescribesTarget,
	"amqp:delete-on-close:list":          DescribesDeleteOnClose,
	"amqp:coordinator:list":              DescribesCoordinator,
	"amqp:transactional-state:list":      DescribesTransactionalState,
	"amqp:sasl-mechanisms:list":          DescribesSASLMechanisms,
	"amqp:sasl-init:list":                DescribesSASLInit,
	"amqp:sasl-challenge:list":           DescribesSASLChallenge,
	"amqp:sasl-response:list":            DescribesSASLResponse,
	"amqp:sasl-outcome:list":             DescribesSASLOutcome,
	"amqp:header:list":                   DescribesHeader,
	"amqp:delivery-annotations:map":      DescribesDeliveryAnnotations,
	"amqp:message-annotations:map":       DescribesMessageAnnotations,
	"amqp:properties:list":               DescribesProperties,
	"amqp:application-properties:map":    DescribesApplicationProperties,
	"amqp:data:binary":                   DescribesData,
	"amqp:amqp-sequence:list":            DescribesAMQPSequence,
	"amqp:amqp-value:*":                  DescribesAMQPValue,
	"amqp:footer:map":                    DescribesFooter,
	"amqp:sql-filter":                    DescribesSQLFilter,
	"amqp:properties-filter":             DescribesPropertiesFilter,
	"amqp:application-properties-filter": DescribesApplicationPropertiesFilter,
}

// Descriptor splits a described value, whose descriptor may be a number or a symbol. The descriptor is 0 if it is an
// unknown symbol, or if the value is not described.
func (v Value) Descriptor() (Descriptor, Value) {
	descriptor, value := v.Described()
	if code, ok := descriptor.Uint(); ok {
		return Descriptor(code), value
	}
	return descriptorNames[string(descriptor.Bytes())], value
}
