// Files that the user saves.

/**
 * Saves a file. Its name loses the characters that could make it look like another file.
 * @param {string} name
 * @param {BlobPart[]} parts
 */
export function save(name, parts) {
  const file = new Blob(parts, { type: "application/octet-stream" });
  const download = name.replace(/[^\p{L}\p{N}._-]/gu, "_").slice(-120).replace(/^\.+/, "_");
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download });
  link.click();
  URL.revokeObjectURL(link.href);
}
