package kafkadiff

// ledActions is the length of a program's part for groups that a client leads.
const ledActions = 24

// useLedGroups replaces the program's groups with two that a member leads on Millrace too. The second may get static members.
func (g *generator) useLedGroups() {
	for _, group := range g.groups {
		g.empty(group)
	}
	protocolType := mostly(g, 3, "consumer", "connect")
	g.groups = []*groupModel{
		{name: g.name("led-g"), protocolType: protocolType, assignor: "custom"},
		{name: g.name("led-h"), protocolType: protocolType, assignor: "custom"},
	}
	actions := []func(){g.join, g.join, g.join, g.leave, g.heartbeat, g.sync}
	if protocolType == "consumer" {
		actions = append(actions, g.commit, g.commit)
	}
	for range ledActions {
		pick(g, actions...)()
	}
	g.listGroups()
}
