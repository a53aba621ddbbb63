import { EmptyState, Flex, FlexItem, Pagination, SearchInput } from "@patternfly/react-core";
import { Table, Tbody, Td, Th, Thead, Tr } from "@patternfly/react-table";
import { useState, type ReactNode } from "react";
import { useClient } from "../api/session";

interface Props<Row> {
  what: string;
  rows: Row[];
  id: (row: Row) => string | number;
  /** The cells by title. Read-only users do not get the column "Actions". */
  columns: Record<string, (row: Row) => ReactNode>;
}

export function Rows<Row>({ what, rows, id, columns }: Props<Row>) {
  const { writable } = useClient();
  const shown = Object.entries(columns).filter(([title]) => writable || title !== "Actions");
  if (rows.length === 0) return <EmptyState variant="xs" headingLevel="h3" titleText={`No ${what}`} />;
  return (
    <Table variant="compact" aria-label={what}>
      <Thead>
        <Tr>
          {shown.map(([title]) => (
            <Th key={title} modifier="nowrap">
              {title}
            </Th>
          ))}
        </Tr>
      </Thead>
      <Tbody>
        {rows.map((row) => (
          <Tr key={id(row)}>
            {shown.map(([title, cell]) => (
              <Td key={title} dataLabel={title}>
                <div>{cell(row)}</div>
              </Td>
            ))}
          </Tr>
        ))}
      </Tbody>
    </Table>
  );
}

const pageSize = 50;

/** A table that renders one page of the rows whose `text` contains every search term. */
export function Listing<Row>({ text, ...table }: Props<Row> & { text: (row: Row) => (string | undefined)[] }) {
  const [search, setSearch] = useState("");
  const [wantedPage, setPage] = useState(1);
  const terms = search.toLowerCase().split(/\s+/).filter(Boolean);
  const found = table.rows.filter((row) => {
    const all = text(row).join(" ").toLowerCase();
    return terms.every((term) => all.includes(term));
  });
  const page = Math.min(wantedPage, Math.ceil(found.length / pageSize) || 1);
  const first = (page - 1) * pageSize;
  const find = (value: string) => {
    setSearch(value);
    setPage(1);
  };
  return (
    <>
      <Flex>
        <div>
          <SearchInput
            aria-label={`Search ${table.what}`}
            placeholder={`Search ${table.what}`}
            value={search}
            onChange={(_, value) => find(value)}
            onClear={() => find("")}
          />
        </div>
        <FlexItem align={{ default: "alignRight" }} className="subtle" role="status">
          {found.length > pageSize && `${first + 1}–${Math.min(first + pageSize, found.length)} of `}
          {found.length} {found.length === 1 ? "row" : "rows"}
        </FlexItem>
        <Pagination
          isCompact
          itemCount={found.length}
          perPage={pageSize}
          perPageOptions={[]}
          page={page}
          onSetPage={(_, next) => setPage(next)}
        />
      </Flex>
      <Rows
        {...table}
        what={terms.length > 0 ? `matching ${table.what}` : table.what}
        rows={found.slice(first, first + pageSize)}
      />
    </>
  );
}
