package prereq

import (
	"context"
	"crypto/sha256"

	"virtlvm/internal/libvirt/domain"
)

// Fingerprints has the hashes of some secrets' values, by their IDs. That of a value which cannot be read is nil. A weak value can
// be guessed from its hash, so they must never be stored or sent.
type Fingerprints map[string][]byte

// Proofs answers a challenge. Two hosts have the same value if their proofs for one salt are equal.
func (all Fingerprints) Proofs(salt string) map[string][]byte {
	if len(all) == 0 || salt == "" {
		return nil
	}
	proofs := map[string][]byte{}
	for id, fingerprint := range all {
		proofs[id] = nil
		if fingerprint != nil {
			proofs[id] = proof(salt, fingerprint)
		}
	}
	return proofs
}

// foundSecret is a result of Libvirt.FindSecret.
type foundSecret struct {
	value []byte
	err   error
}

func (s *Starter) findSecret(ctx context.Context, id string) foundSecret {
	found, isKnown := s.secrets[id]
	if isKnown {
		return found
	}
	found.value, found.err = s.Libvirt.FindSecret(ctx, id)
	if s.secrets == nil {
		s.secrets = map[string]foundSecret{}
	}
	s.secrets[id] = found
	return found
}

// Fingerprints returns those of the secrets that a guest needs.
func (s *Starter) Fingerprints(ctx context.Context, guest *domain.Domain, connections Connections) Fingerprints {
	if s.Offline {
		return nil
	}
	all := Fingerprints{}
	for _, id := range secretsOf(guest, connections) {
		all[id] = nil
		if value := s.findSecret(ctx, id).value; value != nil {
			sum := sha256.Sum256(value)
			all[id] = sum[:]
		}
	}
	return all
}

// secretsOf returns the IDs of the secrets that a start needs.
func secretsOf(guest *domain.Domain, connections Connections) []string {
	ids := append([]string{}, connections.logins...)
	for _, tpm := range guest.TPMs {
		if tpm.Backend == "emulator" && tpm.Secret != "" {
			ids = append(ids, tpm.Secret)
		}
	}
	for _, disk := range guest.Disks {
		if !mustExist(disk) {
			continue
		}
		for _, image := range disk.Images() {
			ids = append(ids, encryptionSecrets(image.Source)...)
		}
	}
	return ids
}
