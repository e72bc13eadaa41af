package admin

import (
	"fmt"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// keepDeclared sets those limits of new streams that a policy has lowered, because their creator has just asked for more.
// The others stay declarations, which clients repeat and a later policy can lengthen.
func keepDeclared(r *Request, c *cluster.Cluster, streams ...*catalog.Stream) error {
	err := forEachStream(streams, func(s *catalog.Stream) error {
		if change := s.KeepingDeclared(); change != (catalog.RetentionChange{}) {
			return c.SetRetention(r.Context(), s.VHost, s.Name, change)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("it is created, but may keep only what its policy gives; set its limits with millrace stream retention: %w", err)
	}
	r.View = c.View()
	return nil
}
