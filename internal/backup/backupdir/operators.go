package backupdir

import (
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

// surplusOfOperators returns the intact backups that Retention.OperatorBackups gives up. They compete only with each other.
func (c Catalog) surplusOfOperators(r Retention) Catalog {
	if r.Policy == "" || r.OperatorBackups <= 0 {
		return nil
	}
	taken := c.Where(func(e Entry) bool {
		isPlanned := r.Latest == "" || e.ID <= r.Latest
		isUnderPolicy := e.OperatorPolicy == r.Policy && !e.Created.Before(r.Since)
		return e.Problem == nil && isUnderPolicy && isPlanned
	})
	return taken[:max(0, len(taken)-r.OperatorBackups)]
}
