package amqp091

// BasicQos limits the unacknowledged deliveries.
type BasicQos struct {
	PrefetchSize  uint32
	PrefetchCount uint16
	Global        bool
}

// ID implements Method.
func (*BasicQos) ID() MethodID { return 60<<16 | 10 }
func (m *BasicQos) fields(c *codec) {
	number(c, &m.PrefetchSize, 4)
	number(c, &m.PrefetchCount, 2)
	c.bits(&m.Global)
}

// BasicQosOK answers BasicQos.
type BasicQosOK struct{}

// ID implements Method.
func (*BasicQosOK) ID() MethodID  { return 60<<16 | 11 }
func (*BasicQosOK) fields(*codec) {}

// BasicConsume starts a consumer.
type BasicConsume struct {
	Queue, Tag                        string
	NoLocal, NoAck, Exclusive, NoWait bool
	Arguments                         Table
}

// ID implements Method.
func (*BasicConsume) ID() MethodID { return 60<<16 | 20 }
func (m *BasicConsume) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	short(c, &m.Tag)
	c.bits(&m.NoLocal, &m.NoAck, &m.Exclusive, &m.NoWait)
	c.table(&m.Arguments)
}

// BasicConsumeOK answers BasicConsume.
type BasicConsumeOK struct{ Tag string }

// ID implements Method.
func (*BasicConsumeOK) ID() MethodID      { return 60<<16 | 21 }
func (m *BasicConsumeOK) fields(c *codec) { short(c, &m.Tag) }

// BasicCancel ends a consumer. Either side may send it.
type BasicCancel struct {
	Tag    string
	NoWait bool
}

// ID implements Method.
func (*BasicCancel) ID() MethodID { return 60<<16 | 30 }
func (m *BasicCancel) fields(c *codec) {
	short(c, &m.Tag)
	c.bits(&m.NoWait)
}

// BasicCancelOK answers BasicCancel.
type BasicCancelOK struct{ Tag string }

// ID implements Method.
func (*BasicCancelOK) ID() MethodID      { return 60<<16 | 31 }
func (m *BasicCancelOK) fields(c *codec) { short(c, &m.Tag) }

// BasicPublish precedes a message from the client.
type BasicPublish struct {
	Exchange, RoutingKey []byte
	Mandatory, Immediate bool
}

// ID implements Method.
func (*BasicPublish) ID() MethodID { return 60<<16 | 40 }
func (m *BasicPublish) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Exchange)
	short(c, &m.RoutingKey)
	c.bits(&m.Mandatory, &m.Immediate)
}

// BasicReturn precedes a mandatory message that has no route.
type BasicReturn struct {
	Code                 Code
	Text                 string
	Exchange, RoutingKey []byte
}

// ID implements Method.
func (*BasicReturn) ID() MethodID { return 60<<16 | 50 }
func (m *BasicReturn) fields(c *codec) {
	number(c, &m.Code, 2)
	short(c, &m.Text)
	short(c, &m.Exchange)
	short(c, &m.RoutingKey)
}

// BasicDeliver precedes a message for a consumer.
type BasicDeliver struct {
	Tag                  string
	DeliveryTag          uint64
	Redelivered          bool
	Exchange, RoutingKey []byte
}

// ID implements Method.
func (*BasicDeliver) ID() MethodID { return 60<<16 | 60 }
func (m *BasicDeliver) fields(c *codec) {
	short(c, &m.Tag)
	number(c, &m.DeliveryTag, 8)
	c.bits(&m.Redelivered)
	short(c, &m.Exchange)
	short(c, &m.RoutingKey)
}

// BasicGet asks for one message.
type BasicGet struct {
	Queue string
	NoAck bool
}

// ID implements Method.
func (*BasicGet) ID() MethodID { return 60<<16 | 70 }
func (m *BasicGet) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	c.bits(&m.NoAck)
}

// BasicAck settles a delivery, or confirms a published message.
type BasicAck struct {
	DeliveryTag uint64
	Multiple    bool
}

// ID implements Method.
func (*BasicAck) ID() MethodID { return 60<<16 | 80 }
func (m *BasicAck) fields(c *codec) {
	number(c, &m.DeliveryTag, 8)
	c.bits(&m.Multiple)
}

// BasicReject settles a delivery that the consumer could not handle.
type BasicReject struct {
	DeliveryTag uint64
	Requeue     bool
}

// ID implements Method.
func (*BasicReject) ID() MethodID { return 60<<16 | 90 }
func (m *BasicReject) fields(c *codec) {
	number(c, &m.DeliveryTag, 8)
	c.bits(&m.Requeue)
}

// BasicRecoverAsync is BasicRecover without an answer.
type BasicRecoverAsync struct{ Requeue bool }

// ID implements Method.
func (*BasicRecoverAsync) ID() MethodID      { return 60<<16 | 100 }
func (m *BasicRecoverAsync) fields(c *codec) { c.bits(&m.Requeue) }

// BasicRecover asks for all unsettled deliveries again.
type BasicRecover struct{ Requeue bool }

// ID implements Method.
func (*BasicRecover) ID() MethodID      { return 60<<16 | 110 }
func (m *BasicRecover) fields(c *codec) { c.bits(&m.Requeue) }

// BasicRecoverOK answers BasicRecover.
type BasicRecoverOK struct{}

// ID implements Method.
func (*BasicRecoverOK) ID() MethodID  { return 60<<16 | 111 }
func (*BasicRecoverOK) fields(*codec) {}

// BasicNack is BasicReject for several deliveries, or fails published messages.
type BasicNack struct {
	DeliveryTag       uint64
	Multiple, Requeue bool
}

// ID implements Method.
func (*BasicNack) ID() MethodID { return 60<<16 | 120 }
func (m *BasicNack) fields(c *codec) {
	number(c, &m.DeliveryTag, 8)
	c.bits(&m.Multiple, &m.Requeue)
}

// ConfirmSelect turns publisher confirms on.
type ConfirmSelect struct{ NoWait bool }

// ID implements Method.
func (*ConfirmSelect) ID() MethodID      { return 85<<16 | 10 }
func (m *ConfirmSelect) fields(c *codec) { c.bits(&m.NoWait) }

// ConfirmSelectOK answers ConfirmSelect.
type ConfirmSelectOK struct{}

// ID implements Method.
func (*ConfirmSelectOK) ID() MethodID  { return 85<<16 | 11 }
func (*ConfirmSelectOK) fields(*codec) {}

// TxSelect turns transactions on.
type TxSelect struct{}

// ID implements Method.
func (*TxSelect) ID() MethodID  { return 90<<16 | 10 }
func (*TxSelect) fields(*codec) {}

// TxCommit commits a transaction.
type TxCommit struct{}

// ID implements Method.
func (*TxCommit) ID() MethodID  { return 90<<16 | 20 }
func (*TxCommit) fields(*codec) {}

// TxRollback abandons a transaction.
type TxRollback struct{}

// ID implements Method.
func (*TxRollback) ID() MethodID  { return 90<<16 | 30 }
func (*TxRollback) fields(*codec) {}
