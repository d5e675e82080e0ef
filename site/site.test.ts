/** Builds the whole site once, with a sample page added, and reads it in a real browser under a path prefix. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { globSync, readFileSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import sirv from "sirv";
import { Repository } from "../checks/repository.ts";
import { type Page, withPage } from "../tests/console/browser.ts";
import { without } from "../tests/harness/programs.ts";
import { baseOf, buildSite, OUTPUT } from "./build.ts";

const BASE = "/some/prefix/";
/** With this policy, the browser blocks a request to another host and reports it, which fails the test. */
const POLICY = "default-src 'self' 'unsafe-inline' 'unsafe-eval' data: blob:";
const HIDDEN_WORD = "xylophone";
const SAMPLE = `# Sample

## 1. etcd's \`--flag\`

[This heading](#1-etcds---flag) has \`{{ .Values }}\` and {{ braces }} {.too}

> [!WARNING]
> This loses data.

<!--
~~~console
$ echo ${HIDDEN_WORD}
~~~
-->

~~~console
$ first \\
    --flag <file
output
$ second '$ {{ a }}'
^C
machine-2$ third
OK
~~~
`;
/** Searches in an emergency, and the guides that may answer them first. */
const EMERGENCIES: Readonly<Record<string, RegExp>> = {
  "quorum lost": /disaster-recovery/,
  NOSPACE: /disk-space/,
  restore: /backup-and-restore/,
  "certificate expired": /expir/,
  "mvcc: database space exceeded": /disk-space/,
  "etcdserver: no leader": /#no-leader/,
  "etcdserver: request timed out": /#context-deadline-exceeded/,
  "no space left on device": /#no-space-left/,
  "cluster ID mismatch": /#cluster-id-mismatch/,
  "apply request took too long": /#apply-request/,
  "member has already been bootstrapped": /#member-has-already/,
  "walpb: crc mismatch": /repair-corruption/,
};
/** Searches for a task, and the section that must come first. */
const TASKS: Readonly<Record<string, RegExp>> = {
  ttl: /ttl/,
  "leader election": /recipes\/election/,
  "migrate from etcd": /#migrate-from-etcd$/,
  uninstall: /#uninstall/,
  firewall: /#ports-and-firewall/,
  "max value size": /#maximum-value-size/,
  compose: /docker\.html#.*compose/,
};
/** Searches in a reader's own words, and a section that must be among the first five. */
const QUESTIONS: Readonly<Record<string, RegExp>> = {
  "unsupported etcd APIs": /#etcd-compatibility/,
  "put timed out was it applied": /#retry-a-write/,
  retries: /#retry-a-write/,
  "is data encrypted": /security\.html#encryption-at-rest/,
  "performance vs etcd": /#performance/,
  "rotate certs": /#rotate-your-own/,
  "which alerts exist": /monitoring\.html#which-alerts/,
  "compare and swap node": /client\.html#compare-and-swap/,
  "how much RAM do I need?": /checklist\.html#(memory|hardware)/,
  "how do I back up the cluster": /backup-and-restore/,
  "removing a dead node": /#(remove-a|replace-a-failed)-member/,
  kubernets: /kubernetes/,
  defragm: /#defragmentation/,
  "kube-apiserver": /guides\/kubeadm/,
  backup: /#take-a-backup-manually/,
  "unit tests in-process": /test-your-application/,
  "set if not exists": /#set-a-key-if/,
  "can I run it on a mac": /#supported-platforms/,
  "has it had a security audit": /#security-audit/,
  "what are the limitations": /#limitations/,
  "can I lose data": /#what-is-not-guaranteed/,
};

function repositoryWith(sample: string): Repository {
  const repository = Repository.read(join(import.meta.dirname, ".."));
  const texts = new Map(repository.paths.map((path) => [path, repository.text(path)!]));
  texts.set("docs/sample.md", sample);
  texts.set("docs/README.md", `${texts.get("docs/README.md")}\n[Sample](sample.md)\n`);
  return new Repository(texts);
}

it("a broken link or anchor fails the build", async () => {
  await assert.rejects(buildSite(repositoryWith("[a](gone.md)"), BASE), /sample.md:1: there is no docs\/gone.md/);
  await assert.rejects(buildSite(repositoryWith("[a](README.md#gone)"), BASE), /sample.md:1: .* no heading #gone/);
});

it("the prefix gets its slashes, and must be a plain path from the host's root", () => {
  assert.deepEqual(["", "/", "docs", "/a-b/v1.1//"].map(baseOf), ["/", "/", "/docs/", "/a-b/v1.1/"]);
  for (const prefix of ["https://example.com/docs/", "./", "../docs", "my docs", "dócs", "a#b"]) {
    assert.throws(() => baseOf(prefix), /give a path from the host's root/, prefix);
  }
});

describe("the site", () => {
  const inBrowser = { skip: without("chromium") };
  let server: Server | undefined;
  let url: string;
  before(async () => {
    await buildSite(repositoryWith(SAMPLE), BASE);
    const serve = sirv(OUTPUT);
    server = createServer((request, response) => {
      if (!request.url!.startsWith(BASE)) return void response.writeHead(404).end();
      request.url = request.url!.slice(BASE.length - 1);
      serve(request, response.setHeader("Content-Security-Policy", POLICY));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`;
  });
  after(() => {
    server?.close();
    // Nobody must deploy the sample page.
    rmSync(OUTPUT, { recursive: true, force: true });
  });

  const until = (page: Page, condition: string): Promise<void> =>
    page.until(condition, () => page.run(`!!(${condition})`));
  async function open(page: Page, path: string): Promise<void> {
    await page.open(url + path);
    await until(page, "document.querySelector('#app')?.__vue_app__");
  }

  it("has no hidden comment in a page, the search index or the Markdown", () => {
    for (const path of globSync("**/*.{html,js,md,txt}", { cwd: OUTPUT, exclude: ["source"] })) {
      assert.ok(!readFileSync(join(OUTPUT, path), "utf8").includes(HIDDEN_WORD), path);
    }
  });

  it("lists the Markdown of every page in llms.txt", async () => {
    const index = await (await fetch(`${url}llms.txt`)).text();
    const listed = new Set(index.match(/(?<=\]\()[^)]+/g));
    const pages = globSync("**/*.md", { cwd: OUTPUT }).filter((path) => path !== "index.md");
    assert.deepEqual(listed, new Set(pages.map((path) => BASE + path)));
    for (const path of ["CHANGELOG.md", "bench/RESULTS.md", "docs/sample.md"]) assert.ok(listed.has(BASE + path), path);
  });

  it("leads from the front page through the sidebar to a guide, and to the client's types", inBrowser, () =>
    withPage(async (page) => {
      await open(page, "");
      await page.click("Get started", "link");
      await page.click("The tutorial", "link");
      await page.click("When something goes wrong", "button");
      await page.click("Disaster recovery", "link");
      await until(page, "document.title.startsWith('Disaster recovery')");
      await page.click("Client API", "link");
      await page.untilText(/connect\s+Creates a client/);
      await page.click("connect", "link");
      await page.untilText(/connect\(.*\): Store.*Example/s);
    }),
  );

  it("loads the playground from the front page and from the top navigation", inBrowser, () =>
    withPage(async (page) => {
      for (const link of ["Try it in your browser", "Playground"]) {
        await open(page, "");
        await page.click(link, "link");
        await until(page, `location.pathname === "${BASE}playground/" && /playground/i.test(document.title)`);
      }
    }),
  );

  it(
    "finds the section for each question and task, and a guide first for each emergency, and opens it",
    inBrowser,
    () =>
      withPage(async (page) => {
        const selected = "document.querySelector('.result.selected')";
        await open(page, "");
        // The search stays open, because it parses its whole index each time that it opens.
        await page.click("Search", "button");
        const topFive = async (query: string): Promise<string[]> => {
          await page.type("Search", "");
          await until(page, `!${selected}`);
          await page.type("Search", query);
          await until(page, selected);
          return page.run("[...document.querySelectorAll('a.result')].slice(0, 5).map((result) => result.href)");
        };
        for (const [query, section] of Object.entries(QUESTIONS)) {
          assert.match((await topFive(query)).join("\n"), section, `"${query}" does not find ${section}`);
        }
        let found = "";
        for (const [query, guide] of Object.entries({ ...TASKS, ...EMERGENCIES })) {
          found = (await topFive(query))[0]!;
          assert.ok(
            found.startsWith(`${url}docs/${query in TASKS ? "" : "guides/"}`) && guide.test(found),
            `"${query}" finds ${found}`,
          );
        }
        await page.press("Enter");
        await until(page, "document.querySelector('.VPDoc')");
        assert.equal(await page.run("location.href"), found);
      }),
  );

  it("copies the commands of one machine, without prompts or output", inBrowser, () =>
    withPage(async (page) => {
      await open(page, "docs/sample.html");
      await page.run("globalThis.copied = []; navigator.clipboard.writeText = async (text) => copied.push(text)");
      await page.click("Copy the commands", "button");
      await page.run("document.querySelectorAll('button.copy')[1].click()");
      assert.deepEqual(await page.run("copied"), ["first \\\n    --flag <file\nsecond '$ {{ a }}'", "third"]);
      await page.untilText("^C machine-2$ third OK");
    }),
  );

  it("copies no prompt from a transcript that is not marked as one", inBrowser, () =>
    withPage(async (page) => {
      await open(page, "docs/guides/systemd.html");
      await page.run("globalThis.copied = []; navigator.clipboard.writeText = async (text) => copied.push(text)");
      await page.run("document.querySelectorAll('button.copy').forEach((button) => button.click())");
      const copied = (await page.run<string[]>("copied")).join("\n");
      assert.match(copied, /^sudo systemctl enable/m);
      assert.doesNotMatch(copied, /machine-\d\$/);
    }),
  );

  it("shows alerts and braces as GitHub does", inBrowser, () =>
    withPage(async (page) => {
      await open(page, "docs/sample.html");
      await page.untilText("has {{ .Values }} and {{ braces }} {.too}");
      assert.match(await page.run("document.querySelector('.warning').innerText"), /^WARNING\s+This loses data.$/);
    }),
  );

  it("follows a dark system, with its diagrams, and can be switched to light", inBrowser, () =>
    withPage(
      async (page) => {
        const filter = "getComputedStyle(document.querySelector('.vp-doc img')).filter";
        await open(page, "bench/RESULTS.html");
        await until(page, `${filter}.includes("invert")`);
        await page.click("Switch to light theme", "button");
        await until(page, `${filter} === "none"`);
      },
      { isDark: true },
    ),
  );

  it("fits the manual's pages into the width of a phone", inBrowser, () =>
    withPage(
      async (page) => {
        // The pages are rendered at build time and share one style sheet, so one document without scripts can lay out
        // all of them. That is several times faster than loading each.
        await page.send("Emulation.setScriptExecutionDisabled", { value: true });
        await page.open(url);
        const isTooWide = async (body: string): Promise<boolean> => {
          await page.run(`void (document.body.innerHTML = ${JSON.stringify(body)})`);
          await until(page, "[...document.images].every((image) => image.complete)");
          return page.run("document.documentElement.scrollWidth > 360");
        };
        const tooWide: string[] = [];
        for (const path of globSync(["*.html", "{docs,bench}/**/*.html", "api/**/Store.html"], { cwd: OUTPUT })) {
          const [, body] = /<body>(.*)<\/body>/s.exec(readFileSync(join(OUTPUT, path), "utf8"))!;
          if (await isTooWide(body!)) tooWide.push(path);
        }
        assert.deepEqual(tooWide, []);
        assert.ok(await isTooWide('<p style="width: 361px">wide</p>'));
      },
      { width: 360, height: 740 },
    ),
  );
});
