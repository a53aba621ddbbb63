import { Checkbox, Flex, FlexItem, Pagination, SearchInput } from "@patternfly/react-core";
import { Table, Tbody, Td, Th, Thead, Tr, type ThProps } from "@patternfly/react-table";
import { useState, type ReactNode } from "react";
import { useMayAct } from "../api/access.ts";
import { useRemembered } from "../remembered.ts";

interface Props<Row> {
  what: string;
  rows: Row[];
  /** Identifies a row. By default its position does. */
  id?: (row: Row) => string | number;
  /** The cells by title. Read-only users do not get the column "Actions". */
  columns: Record<string, (row: Row) => ReactNode>;
  /** The columns that a narrow window does not get. */
  secondary?: string[];
  /** Returns the sort control of a column, if it has one. */
  sortOf?: (title: string, index: number) => ThProps["sort"];
  /** Leaves out the columns in which no row has anything. */
  omitsEmpty?: boolean;
  /** Called when the pointer enters or leaves the rows. */
  onPoint?: (isInside: boolean) => void;
}

export function Rows<Row>({ what, rows, id, columns, secondary, sortOf, omitsEmpty, onPoint }: Props<Row>) {
  const mayAct = useMayAct();
  const shown = Object.entries(columns)
    .filter(([title]) => mayAct || title !== "Actions")
    .filter(([, cell]) => !omitsEmpty || rows.some((row) => Boolean(cell(row))));
  function classOf(title: string) {
    if (title === "Select") return "select";
    if (title === "Name") return "name";
    return secondary?.includes(title) ? "secondary" : undefined;
  }
  if (rows.length === 0) return <p className="subtle">No {what}</p>;
  return (
    <div className="scrolls" tabIndex={0}>
      <Table variant="compact" gridBreakPoint="" aria-label={what}>
        <Thead>
          <Tr>
            {shown.map(([title], index) => (
              <Th key={title} modifier="nowrap" className={classOf(title)} sort={sortOf?.(title, index)}>
                <span className={title === "Select" ? "pf-v6-screen-reader" : undefined}>{title}</span>
              </Th>
            ))}
          </Tr>
        </Thead>
        <Tbody onPointerEnter={() => onPoint?.(true)} onPointerLeave={() => onPoint?.(false)}>
          {rows.map((row, index) => (
            <Tr key={id?.(row) ?? index}>
              {shown.map(([title, cell]) => (
                <Td key={title} className={classOf(title)}>
                  {cell(row)}
                </Td>
              ))}
            </Tr>
          ))}
        </Tbody>
      </Table>
    </div>
  );
}

const pageSize = 50;

interface ListingProps<Row> extends Props<Row> {
  id: (row: Row) => string | number;
  /** The first entry names the row. */
  text: (row: Row) => (string | undefined)[];
  /** The search covers these too. The term `tag:NAME` selects the rows that have exactly that one. */
  tags?: (row: Row) => string[] | undefined;
  /** Is told whether the user has entered a search. */
  onSearch?: (isSearching: boolean) => void;
  /** Makes the rows selectable, and renders the actions for those that are selected, also if the search hides them. */
  bulk?: (selected: Row[]) => ReactNode;
  /** The values of the columns by which the user can sort, by title. */
  sortable?: Record<string, (row: Row) => number | undefined>;
  /** Back does not return to it, so its search is not remembered. */
  isInDialog?: boolean;
}

interface Sorting {
  title: string;
  direction: "asc" | "desc";
}

/** Sorts by the column that the user has chosen, at first in descending order. Rows without a value come last. */
function useSorting<Row>({ rows, id, sortable }: Pick<ListingProps<Row>, "rows" | "id" | "sortable">, key?: string) {
  const [chosen, choose] = useRemembered<Sorting | undefined>(key, undefined);
  // The rows keep their positions while the pointer is on them, so that a click reaches the intended one.
  const [held, hold] = useState<Map<string | number, number>>();
  const sortOf = (title: string, index: number): ThProps["sort"] =>
    sortable?.[title] && {
      columnIndex: index,
      sortBy: { defaultDirection: "desc", ...(chosen?.title === title && { index, direction: chosen.direction }) },
      onSort: (_, __, direction) => {
        choose({ title, direction });
        hold(undefined);
      },
    };
  const valueOf = chosen && sortable?.[chosen.title];
  if (!valueOf) return { sorted: rows, sortOf };
  const sign = chosen.direction === "asc" ? 1 : -1;
  const rank = (row: Row) => (held ? (held.get(id(row)) ?? held.size) : sign * (valueOf(row) ?? sign * Number.MAX_SAFE_INTEGER));
  const sorted = [...rows].sort((a, b) => rank(a) - rank(b));
  const onPoint = (isInside: boolean) => hold(isInside ? new Map(sorted.map((row, index) => [id(row), index])) : undefined);
  return { sorted, sortOf, onPoint };
}

/** A table that renders one page of the rows whose `text` contains every search term. */
export function Listing<Row>({ text, tags, onSearch, bulk, sortable, isInDialog, ...table }: ListingProps<Row>) {
  const selectable = useMayAct() && bulk;
  const [marked, setMarked] = useState<ReadonlySet<string | number>>(new Set());
  const keyOf = (part: string) => (isInDialog ? undefined : `${part} of ${table.what}`);
  const [search, setSearch] = useRemembered(keyOf("search"), "");
  const [wantedPage, setPage] = useRemembered(keyOf("page"), 1);
  const terms = search.toLowerCase().split(/\s+/).filter(Boolean);
  const { sorted, sortOf, onPoint } = useSorting({ ...table, sortable }, keyOf("sorting"));
  const found = sorted.filter((row) => {
    const own = tags?.(row) ?? [];
    const all = [...text(row), ...own].join(" ").toLowerCase();
    return terms.every((term) => all.includes(term) || own.some((tag) => `tag:${tag.toLowerCase()}` === term));
  });
  const page = Math.min(wantedPage, Math.ceil(found.length / pageSize) || 1);
  const first = (page - 1) * pageSize;
  const find = (value: string) => {
    setSearch(value);
    setPage(1);
    onSearch?.(value.trim() !== "");
  };
  const isMarked = (row: Row) => marked.has(table.id(row));
  const selected = sorted.filter(isMarked);
  const matching = found.filter(isMarked).length;
  const hidden = selected.length - matching;
  const select = (rows: Row[]) => setMarked(new Set(rows.map(table.id)));
  const Select = (row: Row) => (
    <input
      type="checkbox"
      aria-label={`Select ${text(row)[0] ?? ""}`}
      checked={isMarked(row)}
      onChange={({ target }) => select(target.checked ? [...selected, row] : selected.filter((other) => other !== row))}
    />
  );
  return (
    <>
      <Flex alignItems={{ default: "alignItemsCenter" }}>
        <div>
          <SearchInput
            aria-label={`Search ${table.what}`}
            placeholder={`Search ${table.what}`}
            value={search}
            onChange={(_, value) => find(value)}
            onClear={() => find("")}
          />
        </div>
        {selectable && (
          <Checkbox
            id="select-all"
            label={selected.length > 0 ? `${selected.length} selected${hidden > 0 ? `, ${hidden} hidden` : ""}` : "Select all"}
            isChecked={selected.length > 0 && (matching === found.length || null)}
            onChange={() => select(selected.length > 0 ? [] : found)}
          />
        )}
        {selected.length > 0 && bulk?.(selected)}
        <FlexItem align={{ default: "alignRight" }} className="subtle" role="status">
          {found.length > pageSize && `${first + 1}–${Math.min(first + pageSize, found.length)} of `}
          {found.length} {found.length === 1 ? "row" : "rows"}
        </FlexItem>
        {found.length > pageSize && (
          <Pagination
            isCompact
            itemCount={found.length}
            perPage={pageSize}
            perPageOptions={[]}
            page={page}
            onSetPage={(_, next) => setPage(next)}
          />
        )}
      </Flex>
      <Rows
        {...table}
        sortOf={sortOf}
        onPoint={onPoint}
        columns={selectable ? { Select, ...table.columns } : table.columns}
        what={terms.length > 0 ? `matching ${table.what}` : table.what}
        rows={found.slice(first, first + pageSize)}
      />
    </>
  );
}
