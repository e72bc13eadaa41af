package amqp091

const classBasic = 60

type methodKind struct {
	name string
	new  func() Method
}

func kind[M any, P interface {
	*M
	Method
}](name string) methodKind {
	return methodKind{name: name, new: func() Method { return P(new(M)) }}
}

// methods lists every method that a client of streams sends or receives, and those that a broker
// of streams refuses by name.
var methods = func(kinds ...methodKind) map[MethodID]methodKind {
	byID := map[MethodID]methodKind{}
	for _, kind := range kinds {
		byID[kind.new().ID()] = kind
	}
	return byID
}(
	kind[ConnectionStart]("connection.start"),
	kind[ConnectionStartOK]("connection.start-ok"),
	kind[ConnectionTune]("connection.tune"),
	kind[ConnectionTuneOK]("connection.tune-ok"),
	kind[ConnectionOpen]("connection.open"),
	kind[ConnectionOpenOK]("connection.open-ok"),
	kind[ConnectionClose]("connection.close"),
	kind[ConnectionCloseOK]("connection.close-ok"),
	kind[ConnectionBlocked]("connection.blocked"),
	kind[ConnectionUnblocked]("connection.unblocked"),
	kind[ConnectionUpdateSecret]("connection.update-secret"),
	kind[ConnectionUpdateSecretOK]("connection.update-secret-ok"),
	kind[ChannelOpen]("channel.open"),
	kind[ChannelOpenOK]("channel.open-ok"),
	kind[ChannelFlow]("channel.flow"),
	kind[ChannelFlowOK]("channel.flow-ok"),
	kind[ChannelClose]("channel.close"),
	kind[ChannelCloseOK]("channel.close-ok"),
	kind[ExchangeDeclare]("exchange.declare"),
	kind[ExchangeDeclareOK]("exchange.declare-ok"),
	kind[ExchangeDelete]("exchange.delete"),
	kind[ExchangeDeleteOK]("exchange.delete-ok"),
	kind[ExchangeBind]("exchange.bind"),
	kind[ExchangeBindOK]("exchange.bind-ok"),
	kind[ExchangeUnbind]("exchange.unbind"),
	kind[ExchangeUnbindOK]("exchange.unbind-ok"),
	kind[QueueDeclare]("queue.declare"),
	kind[QueueDeclareOK]("queue.declare-ok"),
	kind[QueueBind]("queue.bind"),
	kind[QueueBindOK]("queue.bind-ok"),
	kind[QueuePurge]("queue.purge"),
	kind[QueueDelete]("queue.delete"),
	kind[QueueDeleteOK]("queue.delete-ok"),
	kind[QueueUnbind]("queue.unbind"),
	kind[QueueUnbindOK]("queue.unbind-ok"),
	kind[BasicQos]("basic.qos"),
	kind[BasicQosOK]("basic.qos-ok"),
	kind[BasicConsume]("basic.consume"),
	kind[BasicConsumeOK]("basic.consume-ok"),
	kind[BasicCancel]("basic.cancel"),
	kind[BasicCancelOK]("basic.cancel-ok"),
	kind[BasicPublish]("basic.publish"),
	kind[BasicReturn]("basic.return"),
	kind[BasicDeliver]("basic.deliver"),
	kind[BasicGet]("basic.get"),
	kind[BasicAck]("basic.ack"),
	kind[BasicReject]("basic.reject"),
	kind[BasicRecoverAsync]("basic.recover-async"),
	kind[BasicRecover]("basic.recover"),
	kind[BasicRecoverOK]("basic.recover-ok"),
	kind[BasicNack]("basic.nack"),
	kind[ConfirmSelect]("confirm.select"),
	kind[ConfirmSelectOK]("confirm.select-ok"),
	kind[TxSelect]("tx.select"),
	kind[TxCommit]("tx.commit"),
	kind[TxRollback]("tx.rollback"),
)
