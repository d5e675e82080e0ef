/**
 * Writes the pictures of docs/images.
 *
 *   npm run docs:images              the diagrams, the chart, and the screenshots, which need Chromium
 *   npm run docs:images -- --svg     only the diagrams and the chart
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { writeConsoleScreenshots } from "./console-screenshots.ts";
import { drawings, IMAGES } from "./drawings.ts";

const { values } = parseArgs({ options: { svg: { type: "boolean" } } });
for (const [name, content] of Object.entries(drawings())) writeFileSync(join(IMAGES, name), content);
if (values.svg !== true) await writeConsoleScreenshots(IMAGES);
