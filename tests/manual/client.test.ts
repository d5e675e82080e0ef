import { testPages } from "./pages.ts";

testPages("client");
