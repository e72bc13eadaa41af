package amqp091

// ConnectionStart opens the handshake. Mechanisms are separated by spaces.
type ConnectionStart struct {
	VersionMajor, VersionMinor uint8
	Properties                 Table
	Mechanisms, Locales        string
}

// ID implements Method.
func (*ConnectionStart) ID() MethodID { return 10<<16 | 10 }
func (m *ConnectionStart) fields(c *codec) {
	number(c, &m.VersionMajor, 1)
	number(c, &m.VersionMinor, 1)
	c.table(&m.Properties)
	long(c, &m.Mechanisms)
	long(c, &m.Locales)
}

// ConnectionStartOK carries the client's login.
type ConnectionStartOK struct {
	Properties Table
	Mechanism  string
	Response   []byte
	Locale     string
}

// ID implements Method.
func (*ConnectionStartOK) ID() MethodID { return 10<<16 | 11 }
func (m *ConnectionStartOK) fields(c *codec) {
	c.table(&m.Properties)
	short(c, &m.Mechanism)
	long(c, &m.Response)
	short(c, &m.Locale)
}

// ConnectionTune proposes limits. Heartbeat is in seconds.
type ConnectionTune struct {
	ChannelMax uint16
	FrameMax   uint32
	Heartbeat  uint16
}

// ID implements Method.
func (*ConnectionTune) ID() MethodID { return 10<<16 | 30 }
func (m *ConnectionTune) fields(c *codec) {
	number(c, &m.ChannelMax, 2)
	number(c, &m.FrameMax, 4)
	number(c, &m.Heartbeat, 2)
}

// ConnectionTuneOK chooses the limits. Zero means none.
type ConnectionTuneOK struct {
	ChannelMax uint16
	FrameMax   uint32
	Heartbeat  uint16
}

// ID implements Method.
func (*ConnectionTuneOK) ID() MethodID { return 10<<16 | 31 }
func (m *ConnectionTuneOK) fields(c *codec) {
	number(c, &m.ChannelMax, 2)
	number(c, &m.FrameMax, 4)
	number(c, &m.Heartbeat, 2)
}

// ConnectionOpen enters a virtual host.
type ConnectionOpen struct {
	VirtualHost string
	Insist      bool
}

// ID implements Method.
func (*ConnectionOpen) ID() MethodID { return 10<<16 | 40 }
func (m *ConnectionOpen) fields(c *codec) {
	short(c, &m.VirtualHost)
	c.reservedShort()
	c.bits(&m.Insist)
}

// ConnectionOpenOK answers ConnectionOpen.
type ConnectionOpenOK struct{}

// ID implements Method.
func (*ConnectionOpenOK) ID() MethodID    { return 10<<16 | 41 }
func (*ConnectionOpenOK) fields(c *codec) { c.reservedShort() }

// ConnectionClose ends the connection. Cause is the method that failed, if any.
type ConnectionClose struct {
	Code  Code
	Text  string
	Cause MethodID
}

// ID implements Method.
func (*ConnectionClose) ID() MethodID { return 10<<16 | 50 }
func (m *ConnectionClose) fields(c *codec) {
	number(c, &m.Code, 2)
	short(c, &m.Text)
	number(c, &m.Cause, 4)
}

// ConnectionCloseOK answers ConnectionClose.
type ConnectionCloseOK struct{}

// ID implements Method.
func (*ConnectionCloseOK) ID() MethodID  { return 10<<16 | 51 }
func (*ConnectionCloseOK) fields(*codec) {}

// ConnectionBlocked tells a publisher that the server has stopped reading.
type ConnectionBlocked struct{ Reason string }

// ID implements Method.
func (*ConnectionBlocked) ID() MethodID      { return 10<<16 | 60 }
func (m *ConnectionBlocked) fields(c *codec) { short(c, &m.Reason) }

// ConnectionUnblocked tells a publisher that the server reads again.
type ConnectionUnblocked struct{}

// ID implements Method.
func (*ConnectionUnblocked) ID() MethodID  { return 10<<16 | 61 }
func (*ConnectionUnblocked) fields(*codec) {}

// ConnectionUpdateSecret renews the login of an open connection.
type ConnectionUpdateSecret struct {
	Secret []byte
	Reason string
}

// ID implements Method.
func (*ConnectionUpdateSecret) ID() MethodID { return 10<<16 | 70 }
func (m *ConnectionUpdateSecret) fields(c *codec) {
	long(c, &m.Secret)
	short(c, &m.Reason)
}

// ConnectionUpdateSecretOK answers ConnectionUpdateSecret.
type ConnectionUpdateSecretOK struct{}

// ID implements Method.
func (*ConnectionUpdateSecretOK) ID() MethodID  { return 10<<16 | 71 }
func (*ConnectionUpdateSecretOK) fields(*codec) {}

// ChannelOpen opens the channel of its frame.
type ChannelOpen struct{}

// ID implements Method.
func (*ChannelOpen) ID() MethodID    { return 20<<16 | 10 }
func (*ChannelOpen) fields(c *codec) { c.reservedShort() }

// ChannelOpenOK answers ChannelOpen.
type ChannelOpenOK struct{}

// ID implements Method.
func (*ChannelOpenOK) ID() MethodID    { return 20<<16 | 11 }
func (*ChannelOpenOK) fields(c *codec) { c.reservedLong() }

// ChannelFlow pauses or resumes deliveries.
type ChannelFlow struct{ Active bool }

// ID implements Method.
func (*ChannelFlow) ID() MethodID      { return 20<<16 | 20 }
func (m *ChannelFlow) fields(c *codec) { c.bits(&m.Active) }

// ChannelFlowOK answers ChannelFlow.
type ChannelFlowOK struct{ Active bool }

// ID implements Method.
func (*ChannelFlowOK) ID() MethodID      { return 20<<16 | 21 }
func (m *ChannelFlowOK) fields(c *codec) { c.bits(&m.Active) }

// ChannelClose ends a channel. Cause is the method that failed, if any.
type ChannelClose struct {
	Code  Code
	Text  string
	Cause MethodID
}

// ID implements Method.
func (*ChannelClose) ID() MethodID { return 20<<16 | 40 }
func (m *ChannelClose) fields(c *codec) {
	number(c, &m.Code, 2)
	short(c, &m.Text)
	number(c, &m.Cause, 4)
}

// ChannelCloseOK answers ChannelClose.
type ChannelCloseOK struct{}

// ID implements Method.
func (*ChannelCloseOK) ID() MethodID  { return 20<<16 | 41 }
func (*ChannelCloseOK) fields(*codec) {}
