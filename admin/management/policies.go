package management

import (
	"maps"
	"net/http"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// policies serves either the policies or the operator policies. A change names its policy, so it
// applies at once as in RabbitMQ, even if it shortens retention.
type policies struct {
	*backend
	operator bool
}

func (p policies) list(r *admin.Request) (list []object, _ error) {
	for _, v := range selectedVHosts(r) {
		for _, policy := range v.Policies {
			if policy.Operator == p.operator && selects(r, "policy", policy.Name) {
				list = append(list, object{
					"vhost": v.Name, "name": policy.Name, "pattern": policy.Pattern, "apply-to": policy.ApplyTo,
					"priority": policy.Priority, "definition": objectOf(admin.PolicyOf(v.Name, policy).Definition),
				})
			}
		}
	}
	return list, nil
}

func (p policies) request(r *admin.Request, body *definitions.Policy) admin.PolicyRequest {
	body.VHost = r.PathValue("vhost")
	body.Name = r.PathValue("policy")
	// RabbitMQ shortens retention without asking, so only a caller that sends accept gets the guard.
	return admin.PolicyRequest{Policy: body.Native(p.operator), ShortenRetention: !r.URL.Query().Has("accept")}
}

func (p policies) put(r *admin.Request) (any, error) {
	var body definitions.Policy
	if err := r.ReadLenientJSON(&body, admin.BodyBytesMax); err != nil {
		return nil, err
	}
	request := p.request(r, &body)
	if policy, err := request.Compile(); err == nil { // Set reports the other errors
		if err := policy.CheckKeys(); err != nil {
			return nil, err
		}
	}
	_, err := p.Server.Policies.Set(r, request)
	if r.View.PoliciesOf(body.VHost).Find(catalog.PolicyName{Name: body.Name, Operator: p.operator}) != nil {
		return nil, err
	}
	return admin.Reply{Status: http.StatusCreated}, err
}

func (p policies) delete(r *admin.Request) (any, error) {
	_, err := p.Server.Policies.Delete(r, p.request(r, &definitions.Policy{}))
	return nil, err
}

// policyFields returns the fields of a queue that tell of its policies. The effective definition
// also has the limits that were set on the stream, with null for a lifted one.
func policyFields(view *catalog.State, s *catalog.Stream) object {
	fields := object{}
	effective := object{}
	for _, kind := range []struct {
		field string
		name  catalog.PolicyName
	}{{"policy", catalog.PolicyName{Name: s.Policy.Name}}, {"operator_policy", catalog.PolicyName{Name: s.OperatorPolicy.Name, Operator: true}}} {
		fields[kind.field] = nil
		if policy := view.PoliciesOf(s.VHost).Find(kind.name); policy != nil {
			fields[kind.field] = policy.Name
			maps.Copy(effective, objectOf(admin.PolicyOf(s.VHost, policy).Definition))
		}
	}
	limits := definitions.LimitValues(s.InForce())
	for key := range s.Retention().Sources() {
		effective[key] = limits[key]
	}
	fields["effective_policy_definition"] = effective
	return fields
}
