package kafkadiff

import "github.com/twmb/franz-go/pkg/kmsg"

// manageACLs sends each of the three calls. The compared Kafka has no authorizer.
func (g *generator) manageACLs() {
	const topic, literal, read, allow = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
	name := pick(g, g.topics...).name
	create := &kmsg.CreateACLsRequest{Version: g.version(kmsg.CreateACLs)}
	remove := &kmsg.DeleteACLsRequest{Version: g.version(kmsg.DeleteACLs)}
	for range g.IntN(3) {
		create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: topic, ResourceName: name, ResourcePatternType: literal, Principal: "User:app", Host: "*", Operation: read, PermissionType: allow,
		})
		remove.Filters = append(remove.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: topic, ResourceName: pick(g, nil, &name), ResourcePatternType: literal, Operation: read, PermissionType: allow,
		})
	}
	g.add(create)
	g.add(&kmsg.DescribeACLsRequest{
		Version: g.version(kmsg.DescribeACLs), ResourceType: topic, ResourceName: pick(g, nil, &name), ResourcePatternType: literal, Operation: read, PermissionType: allow,
	})
	g.add(remove)
}
