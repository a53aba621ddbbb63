package schedule

import "sync"

// refusals remembers why requests were not accepted. The journal has no row for those, so without this they would be submitted
// again in each round, and their command would never end. A restarted daemon tries each once more.
type refusals struct {
	mu      sync.Mutex
	reasons map[string]map[string]error // by the key of the command, and then by that of the attempt
}

func (r *refusals) add(commandKey, attemptKey string, reason error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.reasons == nil {
		r.reasons = map[string]map[string]error{}
	}
	if r.reasons[commandKey] == nil {
		r.reasons[commandKey] = map[string]error{}
	}
	r.reasons[commandKey][attemptKey] = reason
}

// find returns nil for an attempt that was not refused.
func (r *refusals) find(commandKey, attemptKey string) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.reasons[commandKey][attemptKey]
}

func (r *refusals) forget(commandKey string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.reasons, commandKey)
}
