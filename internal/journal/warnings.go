package journal

import (
	"database/sql/driver"
	"encoding/json"

	"virtlvm/internal/api"
)

// warningList is the column with the warnings of a command.
type warningList struct{ all *[]api.Warning }

func (l warningList) Value() (driver.Value, error) {
	if len(*l.all) == 0 {
		return "", nil
	}
	data, err := json.Marshal(l.all)
	return string(data), err
}

func (l warningList) Scan(column any) error {
	if text, _ := column.(string); text != "" {
		return json.Unmarshal([]byte(text), l.all)
	}
	return nil
}
