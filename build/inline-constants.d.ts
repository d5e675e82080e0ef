export function splitConstants(source: string): { constants: string; rest: string };
