export function notices(root: string, folders: Iterable<string>): string;
