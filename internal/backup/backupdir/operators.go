package backupdir

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
)

// TakenByOperators counts the backups that operators have taken under a policy since the last one of the policy itself. One with a
// damaged manifest does not count.
func (r Repo) TakenByOperators(ctx context.Context, policy string) (int, error) {
	ids, err := r.IDs(ctx)
	if err != nil {
		return 0, err
	}
	taken := 0
	for _, id := range slices.Backward(ids) {
		m, err := r.Load(ctx, id)
		if api.KindOf(err) == api.KindUnknown {
			return 0, err
		}
		if m.Policy == policy {
			break
		}
		if m.OperatorPolicy == policy {
			taken++
		}
	}
	return taken, nil
}

// Owner returns the policy that has created a backup, or has let an operator take it. It is "" for a manual backup.
func (m Manifest) Owner() string { return cmp.Or(m.Policy, m.OperatorPolicy) }

// Allowed reports whether an operator has taken a backup under the policy of the rules.
func (r Rules) Allowed(m Manifest) bool {
	return m.OperatorPolicy != "" && m.OperatorPolicy == r.Policy && !m.Created.Before(r.Since)
}

// surplusOfOperators returns the intact backups that Retention.OperatorBackups gives up. They compete only with each other.
func (c Catalog) surplusOfOperators(r Retention) Catalog {
	if r.Policy == "" || r.OperatorBackups <= 0 {
		return nil
	}
	rules := Rules{Policy: r.Policy, Since: r.Since}
	taken := c.Where(func(e Entry) bool {
		isPlanned := r.Latest == "" || e.ID <= r.Latest
		return e.Problem == nil && rules.Allowed(e.Manifest) && isPlanned
	})
	return taken[:max(0, len(taken)-r.OperatorBackups)]
}
