/** Names the caller in a command's record. The journal knows a caller by the user ID, and names only those other than root. */
export const withUserNames = (text: string) =>
  text.replace(
    /\boperator uid (\d+)(?: \(([^(),]+)\))?/g,
    (_, uid: string, name?: string) => name ?? (uid === "0" ? "root" : `user ${uid}`),
  );
