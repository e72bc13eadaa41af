package wire

// CommandVersion is the range of versions of a command that its sender speaks.
type CommandVersion struct {
	Key Key
	Min uint16
	Max uint16
}

func (v *CommandVersion) fields(c *codec) {
	c.u16("", (*uint16)(&v.Key))
	c.u16("", &v.Min)
	c.u16("", &v.Max)
}

// CommandVersions is an array of versions.
type CommandVersions = List[CommandVersion, *CommandVersion]

// CommandVersionsOf makes CommandVersions of values.
func CommandVersionsOf(values ...CommandVersion) CommandVersions {
	return listOf[CommandVersion](values)
}

// ExchangeCommandVersions announces what a client can receive.
type ExchangeCommandVersions struct {
	Correlation uint32
	Versions    CommandVersions
}

func (*ExchangeCommandVersions) Key() Key { return KeyExchangeCommandVersions }

func (e *ExchangeCommandVersions) fields(c *codec) {
	c.correlation(&e.Correlation)
	listField(c, "versions", &e.Versions, 6)
}

func (e *ExchangeCommandVersions) refusal(code ResponseCode) Command {
	return &ExchangeCommandVersionsResponse{Correlation: e.Correlation, Code: code}
}

// ExchangeCommandVersionsResponse announces what the server can receive.
type ExchangeCommandVersionsResponse struct {
	Correlation uint32
	Code        ResponseCode
	Versions    CommandVersions
}

func (*ExchangeCommandVersionsResponse) Key() Key { return KeyExchangeCommandVersions.Answer() }

func (e *ExchangeCommandVersionsResponse) fields(c *codec) {
	c.correlation(&e.Correlation)
	c.code(&e.Code)
	listField(c, "versions", &e.Versions, 6)
}

// ServerVersions is what a server announces: the commands that clients send
// after Open, without the handshake and the exchange itself. One public client
// expects Publish to be the second entry.
var ServerVersions = func() CommandVersions {
	var versions []CommandVersion
	for key, row := range commands {
		if row.flags&announced != 0 {
			versions = append(versions, CommandVersion{Key(key), 1, versionMax(Key(key))})
		}
	}
	return CommandVersionsOf(versions...)
}()
