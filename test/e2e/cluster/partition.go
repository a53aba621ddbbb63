package cluster

import "context"

// Isolate drops all packets between the host and the others. Its link stays up, and it keeps the SAN.
func (h *Host) Isolate(ctx context.Context) error {
	_, err := h.Must(ctx, `nft 'table inet e2e {
	chain input { type filter hook input priority 0; iifname eth1 drop; }
	chain output { type filter hook output priority 0; oifname eth1 drop; }
}'`)
	return err
}

// Rejoin ends Isolate, if it is in effect.
func (h *Host) Rejoin(ctx context.Context) error {
	_, err := h.Must(ctx, "nft 'add table inet e2e; delete table inet e2e'")
	return err
}
