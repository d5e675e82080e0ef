import type { Plugin } from "esbuild";

export function splitConstants(source: string): { constants: string; rest: string };
export const inlineConstants: Plugin;
