package objects

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// This file finds the bucket's own rules that work against ours.

const day = 24 * time.Hour

// Expiry says when a lifecycle rule deletes an object. It is zero if no rule does.
type Expiry struct {
	Rule string
	Date time.Time
	// Lifetime counts whole days from the upload, because S3 rounds the date up to midnight.
	Lifetime time.Duration
}

func expiryOf(rule string, date, uploaded time.Time) Expiry {
	if date.IsZero() {
		return Expiry{}
	}
	return Expiry{Rule: rule, Date: date, Lifetime: max(date.Sub(uploaded), 0).Truncate(day)}
}

// Expires reports whether a rule applies.
func (e Expiry) Expires() bool { return !e.Date.IsZero() }

// Earlier returns the earlier date with its rule, and the shorter lifetime.
func (e Expiry) Earlier(other Expiry) Expiry {
	if !e.Expires() || !other.Expires() {
		return cmp.Or(e, other)
	}
	if other.Date.Before(e.Date) {
		e, other = other, e
	}
	e.Lifetime = min(e.Lifetime, other.Lifetime)
	return e
}

// Upload is an object that a Client has written.
type Upload struct {
	Key    string
	At     time.Time
	Expiry Expiry
}

// noteUpload keeps the objects of Check apart, because a rule may apply to them alone.
func (s *s3Store) noteUpload(key string, info *minio.UploadInfo) {
	u := &Upload{Key: strings.TrimPrefix(key, s.prefix), At: time.Now()}
	u.Expiry = expiryOf(info.ExpirationRuleID, info.Expiration, u.At)
	if path.Dir(u.Key) == ChecksFolder {
		s.checked.Store(u)
	} else if u.Expiry.Expires() {
		s.expiring.Store(u)
	}
}

// ExpiringUpload returns the last upload whose answer has named an expiry, or nil. The store must be S3.
func (c *Client) ExpiringUpload() *Upload { return c.s3.expiring.Load() }

// ExpiryOf asks when an object expires under the present rules. The store must be S3. Errors: ErrNotFound.
func (c *Client) ExpiryOf(ctx context.Context, key string) (e Expiry, err error) {
	err = newBackoff(readWindow).do(ctx, func() error {
		ctx, cancel := withRequestTimeout(ctx, 0)
		defer cancel()
		info, err := c.s3.core.StatObject(ctx, c.s3.bucket, c.s3.prefix+key, minio.StatObjectOptions{})
		if err == nil {
			err = c.s3.checkObject(ctx, c.s3.prefix+key, &info)
		}
		e = expiryOf(info.ExpirationRuleID, info.Expiration, info.LastModified)
		return c.count(Get, key, c.s3.explainFor(ctx, c.s3.prefix+key, err))
	})
	return e, err
}

// Warnings describes the harmful settings of the bucket, and those that it could not check. Call it after Check.
func (c *Client) Warnings(ctx context.Context) []string {
	if c.s3 == nil {
		return nil
	}
	ctx, cancel := withRequestTimeout(ctx, 0)
	defer cancel()
	warnings := c.s3.lifecycleWarnings(ctx)
	if versioning, err := c.s3.core.GetBucketVersioning(ctx, c.s3.bucket); err != nil {
		warnings = append(warnings, fmt.Sprintf("versioning was not checked, which takes s3:GetBucketVersioning: %v", explain(ctx, err)))
	} else if versioning.Enabled() {
		warnings = append(warnings, "the bucket keeps versions, so purged messages stay in it until a lifecycle rule deletes noncurrent versions")
	}
	if err := c.s3.keys.failure.Load(); err != nil {
		warnings = append(warnings, fmt.Sprintf("the node uses its earlier keys, because it can't renew them: %v", *err))
	}
	return warnings
}

func (s *s3Store) lifecycleWarnings(ctx context.Context) (warnings []string) {
	rules, err := s.core.GetBucketLifecycle(ctx, s.bucket)
	if minio.ToErrorResponse(err).Code == "NoSuchLifecycleConfiguration" {
		return nil
	}
	if err != nil {
		if u := s.checked.Load(); u != nil && u.Expiry.Expires() {
			warnings = append(warnings, fmt.Sprintf("the lifecycle rule %q deletes objects after %d days; remove it", u.Expiry.Rule, u.Expiry.Lifetime/day))
		}
		return append(warnings, fmt.Sprintf("the list of lifecycle rules was not checked, which takes s3:GetLifecycleConfiguration: %v", explain(ctx, err)))
	}
	for _, r := range rules.Rules {
		theirs := cmp.Or(r.RuleFilter.Prefix, r.RuleFilter.And.Prefix, r.Prefix)
		switch class := r.Transition.StorageClass; {
		case r.Status != "Enabled", !strings.HasPrefix(s.prefix, theirs) && !strings.HasPrefix(theirs, s.prefix):
		case !r.Expiration.IsDaysNull() || !r.Expiration.IsDateNull():
			warnings = append(warnings, fmt.Sprintf("the lifecycle rule %q deletes objects that streams still need; remove it", r.ID))
		case class == "GLACIER" || class == "DEEP_ARCHIVE":
			warnings = append(warnings, fmt.Sprintf("the lifecycle rule %q moves objects to %s, where they can't be read; remove it", r.ID, class))
		}
	}
	return warnings
}
