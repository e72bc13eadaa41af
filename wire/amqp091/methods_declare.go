package amqp091

// ExchangeDeclare creates an exchange, or checks one that exists.
type ExchangeDeclare struct {
	Exchange, Kind                                 string
	Passive, Durable, AutoDelete, Internal, NoWait bool
	Arguments                                      Table
}

// ID implements Method.
func (*ExchangeDeclare) ID() MethodID { return 40<<16 | 10 }
func (m *ExchangeDeclare) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Exchange)
	short(c, &m.Kind)
	c.bits(&m.Passive, &m.Durable, &m.AutoDelete, &m.Internal, &m.NoWait)
	c.table(&m.Arguments)
}

// ExchangeDeclareOK answers ExchangeDeclare.
type ExchangeDeclareOK struct{}

// ID implements Method.
func (*ExchangeDeclareOK) ID() MethodID  { return 40<<16 | 11 }
func (*ExchangeDeclareOK) fields(*codec) {}

// ExchangeDelete deletes an exchange.
type ExchangeDelete struct {
	Exchange         string
	IfUnused, NoWait bool
}

// ID implements Method.
func (*ExchangeDelete) ID() MethodID { return 40<<16 | 20 }
func (m *ExchangeDelete) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Exchange)
	c.bits(&m.IfUnused, &m.NoWait)
}

// ExchangeDeleteOK answers ExchangeDelete.
type ExchangeDeleteOK struct{}

// ID implements Method.
func (*ExchangeDeleteOK) ID() MethodID  { return 40<<16 | 21 }
func (*ExchangeDeleteOK) fields(*codec) {}

// ExchangeBind routes from one exchange to another.
type ExchangeBind struct {
	Destination, Source, RoutingKey string
	NoWait                          bool
	Arguments                       Table
}

// ID implements Method.
func (*ExchangeBind) ID() MethodID { return 40<<16 | 30 }
func (m *ExchangeBind) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Destination)
	short(c, &m.Source)
	short(c, &m.RoutingKey)
	c.bits(&m.NoWait)
	c.table(&m.Arguments)
}

// ExchangeBindOK answers ExchangeBind.
type ExchangeBindOK struct{}

// ID implements Method.
func (*ExchangeBindOK) ID() MethodID  { return 40<<16 | 31 }
func (*ExchangeBindOK) fields(*codec) {}

// ExchangeUnbind undoes ExchangeBind, and has its fields.
type ExchangeUnbind ExchangeBind

// ID implements Method.
func (*ExchangeUnbind) ID() MethodID      { return 40<<16 | 40 }
func (m *ExchangeUnbind) fields(c *codec) { (*ExchangeBind)(m).fields(c) }

// ExchangeUnbindOK answers ExchangeUnbind.
type ExchangeUnbindOK struct{}

// ID implements Method.
func (*ExchangeUnbindOK) ID() MethodID  { return 40<<16 | 51 }
func (*ExchangeUnbindOK) fields(*codec) {}

// QueueDeclare creates a queue, or checks one that exists.
type QueueDeclare struct {
	Queue                                           string
	Passive, Durable, Exclusive, AutoDelete, NoWait bool
	Arguments                                       Table
}

// ID implements Method.
func (*QueueDeclare) ID() MethodID { return 50<<16 | 10 }
func (m *QueueDeclare) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	c.bits(&m.Passive, &m.Durable, &m.Exclusive, &m.AutoDelete, &m.NoWait)
	c.table(&m.Arguments)
}

// QueueDeclareOK answers QueueDeclare.
type QueueDeclareOK struct {
	Queue               string
	Messages, Consumers uint32
}

// ID implements Method.
func (*QueueDeclareOK) ID() MethodID { return 50<<16 | 11 }
func (m *QueueDeclareOK) fields(c *codec) {
	short(c, &m.Queue)
	number(c, &m.Messages, 4)
	number(c, &m.Consumers, 4)
}

// QueueBind routes from an exchange to a queue.
type QueueBind struct {
	Queue, Exchange, RoutingKey string
	NoWait                      bool
	Arguments                   Table
}

// ID implements Method.
func (*QueueBind) ID() MethodID { return 50<<16 | 20 }
func (m *QueueBind) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	short(c, &m.Exchange)
	short(c, &m.RoutingKey)
	c.bits(&m.NoWait)
	c.table(&m.Arguments)
}

// QueueBindOK answers QueueBind.
type QueueBindOK struct{}

// ID implements Method.
func (*QueueBindOK) ID() MethodID  { return 50<<16 | 21 }
func (*QueueBindOK) fields(*codec) {}

// QueuePurge empties a queue.
type QueuePurge struct {
	Queue  string
	NoWait bool
}

// ID implements Method.
func (*QueuePurge) ID() MethodID { return 50<<16 | 30 }
func (m *QueuePurge) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	c.bits(&m.NoWait)
}

// QueueDelete deletes a queue.
type QueueDelete struct {
	Queue                     string
	IfUnused, IfEmpty, NoWait bool
}

// ID implements Method.
func (*QueueDelete) ID() MethodID { return 50<<16 | 40 }
func (m *QueueDelete) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	c.bits(&m.IfUnused, &m.IfEmpty, &m.NoWait)
}

// QueueDeleteOK answers QueueDelete.
type QueueDeleteOK struct{ Messages uint32 }

// ID implements Method.
func (*QueueDeleteOK) ID() MethodID      { return 50<<16 | 41 }
func (m *QueueDeleteOK) fields(c *codec) { number(c, &m.Messages, 4) }

// QueueUnbind undoes QueueBind.
type QueueUnbind struct {
	Queue, Exchange, RoutingKey string
	Arguments                   Table
}

// ID implements Method.
func (*QueueUnbind) ID() MethodID { return 50<<16 | 50 }
func (m *QueueUnbind) fields(c *codec) {
	c.reservedNumber()
	short(c, &m.Queue)
	short(c, &m.Exchange)
	short(c, &m.RoutingKey)
	c.table(&m.Arguments)
}

// QueueUnbindOK answers QueueUnbind.
type QueueUnbindOK struct{}

// ID implements Method.
func (*QueueUnbindOK) ID() MethodID  { return 50<<16 | 51 }
func (*QueueUnbindOK) fields(*codec) {}
