package lookup

import "context"

// LaterRun returns another host that runs a guest, or has run it since its definition on a host last changed, or "". For a guest
// without a registration, nothing else shows that the disks of that definition may be outdated.
func (l Lookup) LaterRun(ctx context.Context, uuid, host string) (string, error) {
	all, err := l.Everywhere(ctx, Query{UUID: uuid})
	if err != nil {
		return "", err
	}
	own, _ := Guest{Copies: all.Copies}.On(host)
	for _, other := range all.Copies {
		if other.Host != host && (other.Running() || other.LastRun.After(own.Modified)) {
			return other.Host, nil
		}
	}
	return "", all.Err()
}
